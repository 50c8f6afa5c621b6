source: {path: columns.csv, prompt: text, answer: "{{ label }}"}
