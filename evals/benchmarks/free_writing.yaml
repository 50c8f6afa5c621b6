# What free_writing.py asks, each with what a whole answer must have. Our own prompts, model-written.
#   about       words of which an answer on the subject has one; * stands for any ending. A name or a title has none
#   words       so many at least, far fewer than a good answer has; characters where a language has no spaces
#   most        more words than this are no longer the short thing that was asked for
#   items       of a list, lines of a poem, rows of a table (its head is one), paragraphs, headings: so many at least,
#   lines       about half of what is asked, since an answer ends at 256 tokens
#   rows
#   paragraphs
#   headings
#   keys        of the JSON object that is asked for
#   language    English where it is left out

# Stories
- ask: Write a short story about a lighthouse keeper who finds a letter in a bottle.
  about: lighthouse*|bottle*
  words: 60
- ask: Tell me a bedtime story about a hedgehog who is afraid of the dark.
  about: hedgehog*|prickl*|spik*
  words: 60
- ask: Write the opening of a detective novel set in a small mountain village.
  about: detective*|village*|mountain*|inspector*|murder*
  words: 50
- ask: Write a funny story about a robot that tries to bake bread for the first time.
  about: robot*|bread*|dough
  words: 60
- ask: An old clock in a train station starts to run backwards. What happens next? Write the story.
  about: clock*|station*|backward*
  words: 60
- ask: Write a ghost story for children that ends well. About 150 words.
  about: ghost*|haunt*|spirit*|spook*
  words: 60
- ask: Write a story of three paragraphs about two sisters who build a raft.
  about: raft*|sisters
  words: 60
  paragraphs: 2
- ask: Write a short dialogue between a cat and a dog who disagree about the sofa.
  about: sofa*|couch*|cat|dog
  words: 30
  lines: 3
- ask: Describe the busiest market you can imagine, with its sounds, smells and colours.
  about: market*|stall*|vendor*|bazaar*
  words: 40

# Letters and messages
- ask: Write a letter to my grandmother to thank her for the scarf she knitted for me.
  about: scarf|knit*
  words: 40
- ask: Write an email to my landlord. The heating has been broken for three days and I want it repaired this week.
  about: heat*|boiler*|radiator*
  words: 40
- ask: I have to cancel dinner with my friend Tom tonight because I am ill. Write him a kind message.
  about: dinner|tom
  words: 12
- ask: Write a letter of complaint to a hotel where the room was dirty and the music loud.
  about: hotel*|room|dirty
  words: 40
- ask: Write a job application for a position as a gardener in a public park.
  about: garden*|park
  words: 50
- ask: Write a short speech for my brother's wedding.
  about: wedding*|brother*|bride*|marri*
  words: 50
- ask: Write a postcard from a rainy holiday by the sea.
  about: rain*|sea|seaside|beach*|ocean*
  words: 20

# Lists
- ask: List ten things to pack for a week of camping.
  about: tent*|sleeping bag*|camp*|flashlight*|torch*
  items: 6
- ask: Give me five tips for falling asleep faster, as a bulleted list.
  about: sleep*|asleep|bed*|caffeine
  items: 3
- ask: What are eight good names for a black cat? Make a numbered list.
  items: 5
- ask: Write a shopping list for a birthday party with twelve children.
  about: cake*|balloon*|party|candle*|snack*
  items: 5
- ask: List six advantages of riding a bicycle to work. One line each.
  about: bicycl*|bike*|biking|cycl*|commut*|exercis*|health*|traffic|fitness
  items: 4
- ask: Make a checklist of what to do before leaving for a long journey.
  about: pack*|passport*|luggage|travel*|journey*|trip*|ticket*
  items: 4
- ask: Suggest seven hobbies that cost almost nothing. Answer with a list.
  about: hobb*|read*|walk*|hik*|draw*|garden*|journal*
  items: 4
- ask: List the steps for changing the tyre of a car.
  about: tyre*|tire*|jack|wheel*|lug
  items: 4

# Recipes
- ask: Give me a simple recipe for pancakes, with the ingredients as a list and the steps numbered.
  about: flour|batter|pancake*
  items: 5
- ask: How do I make tomato soup? Write a recipe with ingredients and steps.
  about: tomato*
  items: 4
- ask: Write a recipe for a salad with lentils. List the ingredients first.
  about: lentil*
  items: 4

# Tables
- ask: Make a Markdown table of five fruits with their colour and their taste.
  about: apple*|banana*|orange*|strawberr*|mango*|lemon*|grape*
  rows: 4
- ask: Write a weekly cleaning plan as a table with the columns Day, Room and Task.
  about: clean*|kitchen|vacuum*|bathroom|dust*
  rows: 4
- ask: Compare cats, dogs and goldfish as pets in a Markdown table. Columns are pet, cost and time needed.
  about: goldfish|cat|cats|dog|dogs
  rows: 3
- ask: Show four planets in a table with their size and their distance from the sun.
  about: mercury|venus|earth|mars|jupiter|saturn
  rows: 3

# JSON
- ask: 'Describe a bicycle as a JSON object with the keys "colour", "gears" and "price". Answer with the JSON alone.'
  about: gears
  keys: [colour, gears, price]
  most: 60
- ask: 'Invent a person and give me a JSON object with the keys "name", "age" and "city". Nothing else.'
  about: city
  keys: [name, age, city]
  most: 60
- ask: 'Write a JSON object for a book with the keys "title", "author" and "year".'
  about: author
  keys: [title, author, year]

# Sections
- ask: Write a short guide to keeping houseplants alive. Use four sections, each with a heading.
  about: plant*|houseplant*|watering
  headings: 2
  words: 60
- ask: 'Write about the history of the bicycle in three sections with the headings Beginnings, Growth and Today.'
  about: bicycl*|bike*
  headings: 2
  words: 60
- ask: Write a leaflet about washing hands. Use headings for the different parts.
  about: soap|hands|germ*|handwash*
  headings: 2
  words: 40
- ask: 'Write a report on a school trip to the zoo with these headings: Arrival, Animals, Lunch, Way home.'
  about: zoo|animal*
  headings: 2
  words: 50
- ask: Explain the pros and cons of living in a big city under two headings.
  about: city|cities|urban
  headings: 2
  words: 40

# Explanations
- ask: Explain to a child why the sky is blue.
  about: scatter*|light|sunlight|sky
  words: 30
- ask: How does a refrigerator keep food cold?
  about: refrigera*|fridge*|cold|cool*
  words: 30
- ask: Why do leaves change colour in autumn? Explain it in two paragraphs.
  about: chlorophyll|leaves|leaf|pigment*
  words: 50
  paragraphs: 2
- ask: What is inflation, and why does it matter to ordinary people?
  about: inflation|price*
  words: 40
- ask: Explain the rules of football to someone who has never seen a match.
  about: ball|goal*|football|player*
  words: 50
- ask: What would happen if all bees disappeared?
  about: bee|bees|pollinat*
  words: 40
- ask: Write three paragraphs on why people keep diaries.
  about: diar*|journal*
  words: 60
  paragraphs: 2
- ask: Tell me about the life of a medieval blacksmith.
  about: blacksmith*|forge*|anvil*|iron
  words: 50
- ask: Should schools start later in the morning? Give your opinion with reasons.
  about: school*|student*
  words: 40

# Poems and songs
- ask: Write a poem about the first snow of the year.
  about: snow*|flake*|winter*
  words: 30
  lines: 6
- ask: Write a song about a truck driver who misses home, with two verses and a chorus.
  about: truck*|road*|highway*|home|driv*
  words: 50
  lines: 8
- ask: Write a poem of four lines about a teapot.
  about: tea*|spout*|steam*|brew*|pot
  words: 12
  lines: 4
  most: 80
- ask: Write a rhyme of two lines for a birthday card.
  about: birthday*|year*|cake*|candle*|celebrat*|wish*|special|joy*
  words: 8
  most: 60
- ask: Write a haiku about rain.
  about: rain*|drop*|drizzl*|cloud*|puddle*|storm*|wet|patter*|tears|mist*
  words: 6
  most: 40

# Plans
- ask: Plan a weekend in a big city for a family with two children, hour by hour.
  about: museum*|park*|zoo|family|children|kids
  words: 50
  lines: 4
- ask: Make a plan for learning to play the guitar in three months, month by month.
  about: guitar*|chord*|strum*
  words: 50
  lines: 3
- ask: I want to run five kilometres without stopping. Write me a training plan for four weeks.
  about: run*|jog*
  words: 40
  lines: 3

# Something short
- ask: Describe the sea in one sentence.
  about: sea|ocean*|wave*|water*
  words: 6
  most: 60
- ask: Write a slogan for a small bakery.
  about: bak*|bread*|fresh*|sweet*|oven*|crumb*|dough|loaf|loaves|bite*|treat*|knead*|slice*|flavo*|tast*|delici*
  words: 2
  most: 40
- ask: Give me a title for a novel about a lost dog. Only the title.
  words: 1
  most: 30
- ask: Write an out-of-office reply of two sentences.
  about: office|away|return*|unavailable|vacation|leave
  words: 10
  most: 90

# In other languages, or for them
- ask: Escribe un cuento corto sobre un perro que viaja en tren.
  about: perr*|tren*
  words: 40
  language: es
- ask: Escribe una lista de cinco consejos para ahorrar dinero.
  about: ahorr*|dinero|gast*|presupuesto*
  items: 3
  language: es
- ask: Écris une lettre à une amie pour l'inviter à ton anniversaire.
  about: anniversaire*|fete*|invit*
  words: 30
  language: fr
- ask: Explique pourquoi il est important de boire de l'eau.
  about: eau|hydrat*|boire
  words: 25
  language: fr
- ask: Schreibe eine kurze Geschichte über einen alten Fischer.
  about: fisch*
  words: 40
  language: de
- ask: Scrivi una breve poesia sul mare.
  about: mare|mari|onde|onda|ocean*|acqu*
  words: 15
  lines: 3
  language: it
- ask: Escreva um e-mail para pedir um dia de folga ao seu chefe.
  about: folga|licenca|ausen*|descanso|dia livre
  words: 25
  language: pt
- ask: 请写一个关于小猫的短故事。
  about: 猫|貓
  words: 40
  language: zh
- ask: गाँव की सुबह के बारे में कुछ वाक्य लिखिए।
  about: गाँव*|गांव*|सुबह*|सूरज*
  words: 12
  language: hi
- ask: Напиши короткий рассказ о зиме.
  about: зим*|снег*|снеж*|мороз*
  words: 15
  language: ru
- ask: Write a poem about the moon in French.
  about: lune*|lunaire*
  words: 20
  lines: 4
  language: fr
- ask: Write a haiku in Marathi about rain.
  about: पाऊस*|पावस*|थेंब*|सरी*
  words: 4
  language: mr
- ask: Quelle est la capitale de la France ? Réponds par une phrase.
  about: paris
  words: 4
  most: 60
  language: fr
- ask: ¿Por qué es importante dormir bien?
  about: dorm*|sueno*|descans*
  words: 15
  language: es
- ask: 'Translate into French: The little cat sleeps on the sofa because it is tired.'
  about: chat|chaton
  words: 6
  most: 60
  language: fr
- ask: 'Translate into Spanish: Good morning, how are you today?'
  about: buenos dias|buen dia|como esta*
  words: 3
  most: 60
  language: es
- ask: 'Translate into German: The house is big and the garden is small.'
  about: haus|garten
  words: 6
  most: 60
  language: de
- ask: Write three short sentences in French about your family.
  about: famille|mere|pere|frere*|soeur*|sœur*|parents
  words: 8
  most: 80
  language: fr
