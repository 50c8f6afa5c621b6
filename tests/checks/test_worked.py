"""Final answers, equations, units and closings of worked solutions."""

import json
import random
import time

import pytest
import sympy

from refinery.checks import agrees
from refinery.checks.worked.closing import find_common_form, restore_form
from refinery.checks.worked.equations import find_equations, find_false_equation, strip_calculator_notes
from refinery.checks.worked.final import read_final_number
from refinery.checks.worked.review import find_flaw, has_own_reasoning
from refinery.models.replies import may_hold_reasoning, read_answer, split_reasoning
from tests.public_data import find_public_file

QUESTION = "A van carries 7 crates of 9 melons, and 13 melons are sold. How many melons are left?"
REFERENCE = "The van carries 7 * 9 = <<7*9=63>>63 melons.\nThen 63 - 13 = <<63-13=50>>50 melons are left.\n#### 50"


@pytest.mark.parametrize(
    "text",
    [
        "So 63 - 13 = 50.\n#### 50\nThat took 2 steps.",
        "#### 1. Multiply\n7 * 9 = 63\n#### 2. Subtract\nThat leaves 50",
        "#### Step 1\n7 * 9 = 63\n#### Final Answer\n50",
        "#### 50 (checked 2 times)\nDone.",
        "There are $\\boxed{50}$ left in the 7 crates.",
        "<think>Is it \\boxed{49}?</think>\n<answer>50</answer> (2 steps)",
        "<scratchpad>The answer is 49. No.</scratchpad>\nIt is 50.",
        "<answer>The answer is \\boxed{50}, of 63.</answer>",
        "**Final Answer:** 50 (that is 63 - 13)",
        "Final answer:\n\\[ 50 \\]\nThat took 2 steps.",
        "The answer is 50 melons in 7 crates.",
        "The answer is 50, because 13 were sold.",
        "The answer is 63 - 13 = 50.",
        "The answer is $50. It was $63.",
        "Answer: 7 crates of 9 less 13 leave 50",
        "Answer:\n1. Multiply to get 63.\n2. Subtract to get 50.",
        "The answer is not 63 but 50.",
        "So **50 melons** are left in the 7 crates.",
        "**Step 2** leaves 50.",
        "It is 50, so \\boxed{B}.",
        "答案是50，共2步。",
    ],
)
def test_the_final_number_is_the_marked_one_or_else_the_last(text):
    assert read_final_number(text) == (50, False)


@pytest.mark.parametrize(
    "text",
    [
        "She has 6 x 7 = {} plums.",
        "6×7={}",
        "6 bags * 7 plums/bag = {} plums",
        "$6 \\times 7 = {}$",
        "\\[ \\text{{Total}} = 6 \\cdot 7 = {} \\text{{ plums}} \\]",
        "\\begin{{align}} t &= 50 - 8 \\\\ &= {} \\end{{align}}",
        "\\frac{{84}}{{2}} = \\boxed{{{}}}",
        "- **Cost:** $1,000 - $958 = **${}**",
        "Cost of 6 bags = 6 * 7 = {}",
        "That is a total of 6 * 7 = {}.",
        "$6/day * 7 days = ${}",
        "20% of 210 = {}",
        "2/3 of 63 = {}",
        "21/50 * 100 = {}%",
        "3(10 + 4) = {}",
        "6 (bags) * 7 (plums) = {}",
        "12 (third day) + 30 (fourth day) = {}",
        "10 1/2 * 4 = {}",
        "28 ÷ 2/3 = {}",
        "6² + \\sqrt{{36}} = {}",
        "10,5 * 4 = {}",
        "6 times 7 is {}.",
        "Forty plus two equals {}.",
        "45 - 3 makes {}, as we see.",
        "It is <<6*7={}>>42.",
        "{} = 6 * 7",
        "(since 6 * 7 = {})",
        "6 * 7 = {} (one bag is spare)",
        "2 hours * 21 miles per hour = {} miles",
        "一共有6×7={}个。",
    ],
)
def test_an_equation_is_judged_however_it_is_written(text):
    assert find_equations(text.format(42)) and find_false_equation(text.format(42)) is None
    assert find_false_equation(text.format(44))


@pytest.mark.parametrize(
    "text",
    [
        "2x + 3 = 11",
        "x + 3 + 4 = 12",
        "3 + 4 = 2y",
        "f(3) + 1 = 10",
        "\\log 100 + 1 = 3",
        "4! + 1 = 25",
        "Half of 10 + 4 = 7",
        "Day 2 = 3 * 4",
        "1/2 hour = 30 minutes",
        "2 hours + 30 minutes = 150 minutes",
        "50 cents + 50 cents = $1",
        "3 + 2 = 5 dozen",
        "11:30 + 2 = 1:30",
        "9 + 8 = 5 (mod 12)",
        "10 / 3 = 3.33",
        "20 / 3 ≈ 7",
        "17 / 5 = 3 remainder 2",
        "33.33 * 3 = 100",
        "3 + 4 = 7 * 2 = 14",
        "`1 + 1 = 3`",
        "1 / 0 = 5",
        "9^9^9^9 = 1",
        "(-4)^0.5 = 2",
    ],
)
def test_what_may_be_true_is_not_called_false(text):
    assert find_false_equation(text) is None


@pytest.mark.parametrize("text", ["7 / 2 = 4", "19.99 * 3 = 59.99", "0.26 * 3 = 0.7", "2 + 3 = 5 = 2 * 3"])
def test_rounding_excuses_little(text):
    assert find_false_equation(text)


def test_a_false_equation_that_the_row_quotes_is_allowed():
    assert find_false_equation("No: 2+2 = 5 is wrong.", "Is 2 + 2 = 5?") is None


def test_values_are_those_of_sympy():
    draw = random.Random(0)

    def write(depth):
        if not depth:
            return str(draw.randint(1, 40))
        text = f"{write(depth - 1)} {draw.choice('+-*/')} {write(draw.randrange(depth))}"
        return f"({text})" if draw.random() < 0.5 else text

    for text in (write(3) for _ in range(100)):
        if (value := sympy.sympify(text)).is_finite:
            assert [each.is_true for each in find_equations(f"{text} = {value}")] == [True], text
            assert find_false_equation(f"{text} = {value + sympy.Rational(1, 1009)}"), text


@pytest.mark.slow
@pytest.mark.parametrize(
    "piece", ["1 + ", "(", "= 1 ", "<answer>", "<<", "#### ", "answer is $", "\\frac{", "9", "a ", "<plan>"]
)
def test_time_grows_with_the_text_and_no_faster(piece):
    def measure(times):
        start = time.process_time()
        find_flaw(piece * times + " = 50", REFERENCE, QUESTION)
        return time.process_time() - start

    assert measure(4000) < 20 * max(measure(500), 0.02)


@pytest.mark.slow
def test_few_real_solutions_are_called_false_and_most_planted_errors_are():
    """The rules were written on the first 1,500 rows. Some of the references do have a false equation."""
    lines = find_public_file("gsm8k/train.jsonl").read_bytes().splitlines()[1500:2500]
    answers = [json.loads(line)["answer"] for line in lines]
    planted = [strip_calculator_notes(text.replace(">>", ">>1", 1)) for text in answers if ">>" in text]
    assert sum(bool(find_false_equation(strip_calculator_notes(text))) for text in answers) < 0.02 * len(answers)
    assert sum(bool(find_false_equation(text)) for text in planted) > 0.9 * len(planted)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("First 9 * 7 = 63, and then 63 - 13 = 50.", None),
        ("**Final Answer**\n\\(7 \\cdot 9 - 13 = \\boxed{50}\\)", None),
        ("Seven crates of 9 are 63 melons, and selling 13 leaves 50.", None),
        ("We have 7 * 9 = 63. Selling 13 leaves 50.", None),
        ("7 * 9 = 63 and 63 - 13 = 50. Check: 50 + 13 = 63, and 63 / 7 = 9.\n#### 50", None),
        ("7 * 9 = 64, and 63 - 13 = 50.", "false_equation"),
        ("<plan>7 * 9 - 13 = 50</plan> 50", "other_marks"),
        ("7 * 9 = 63, 63 - 13 = 50. The answer is 63.\n#### 50", "other_result"),
        ("#### 50", "lost_working"),
        ("With 7 crates of 9 melons and 13 sold, anyone can see that the answer is 50.", "lost_working"),
        ("25 + 25 = 50", "lost_working"),
        ("7 + 9 = 16, and 16 + 13 = 29. Therefore the answer is 50.", "unsupported_result"),
        ("7 * 9 = 63, 63 - 13 = 50, 50 + 7 = 57.\n#### 50", "unsupported_result"),
        ("7 * 9 - 13 = $50.", "other_unit"),
        ("7 * 9 - 13 = 50 crates.", "other_unit"),
        ("7 * 9 - 13 = 50 fruits.", None),
        ("一共有 7 * 9 - 13 = 50", "other_language"),
    ],
)
def test_flaws(text, reason):
    flaw = find_flaw(text, REFERENCE, QUESTION)
    assert (flaw and flaw.reason) == reason


@pytest.mark.parametrize(
    ("reference", "text", "reason"),
    [
        ("4 * 5 = 20 km", "5 * 4 = 20 \\text{ kilometres}", None),
        ("4 * 5 = $20", "5 * 4 = 20 dollars", None),
        ("4 * 5 = 20 km", "$5 * 4 = 20$ km", None),
        ("4 * 5 = 20 km", "5 * 4 = 20 m", "other_unit"),
        ("4 * 5 = 20 square metres", "5 * 4 = 20 m^2", None),
        ("4 * 5 = 20 m²", "5 * 4 = 20 m", "other_unit"),
        ("4 * 5 = 20 mph", "5 * 4 = 20 miles per day", "other_unit"),
        ("4 * 5 = 20 km", "5 * 4 = 20", "lost_unit"),
        ("20", "It is 20.", None),
    ],
)
def test_the_result_keeps_its_unit(reference, text, reason):
    flaw = find_flaw(text, reference, "Multiply 4 by 5.")
    assert (flaw and flaw.reason) == reason


def test_a_solution_stays_in_the_language_of_its_row():
    question, reference = "Wie viele Äpfel sind 4 Körbe zu je 5?", "Es sind 4 * 5 = 20 Äpfel."
    english = "To find the total, we take the baskets and the apples that are in each of them: 4 * 5 = 20."
    assert find_flaw(english, reference, question).reason == "other_language"
    assert find_flaw("Wir rechnen 5 * 4 = 20.", reference, question) is None


@pytest.mark.parametrize(
    ("reference", "text", "restored"),
    [
        ("A.\n#### 1,200", "It is 1200.", "It is 1200.\n#### 1,200"),
        ("A.\n#### 8", "It is $\\boxed{8}$.", "It is $8$.\n#### 8"),
        ("A.\n#### 8", "B.\n####8\n\nQuestion: and 9?", "B.\n#### 8"),
        ("A.\n#### 8", "#### Step 1\nIt is 8.", "#### Step 1\nIt is 8.\n#### 8"),
        ("A.\n#### 8\nThe answer is: 8", "B. So the answer is 8.", "B.\n#### 8\nThe answer is: 8"),
        ("It is 4 + 4. The answer is 8.", "We get 8 in 2 steps.", "We get 8 in 2 steps. The answer is 8."),
        ("A.\n<answer>8</answer>", "It is 8.\n#### 8", "It is 8.\n<answer>8</answer>"),
        ("We get $\\boxed{\\frac{1}{2}}$ here.", "It is 0.5.", "It is 0.5.\n\n$\\boxed{\\frac{1}{2}}$"),
        ("We get $\\boxed{8}$ here.", "So \\boxed{8} it is.", "So \\boxed{8} it is."),
        ("There are 8.", "So \\boxed{8} it is.", "So \\boxed{8} it is."),
    ],
)
def test_the_form_of_the_reference_is_put_back_once(reference, text, restored):
    assert restore_form(text, reference) == restored == restore_form(restored, reference)
    assert agrees("number", restored, reference)


def test_the_common_form_is_that_of_most_rows():
    assert find_common_form([REFERENCE, REFERENCE, "It is 4."]) == "hashes"
    assert find_common_form([REFERENCE, "It is 4."]) is None


@pytest.mark.parametrize(
    "reasoning",
    [
        "<think>Hm.</think>",
        "Hm.\n</think>\n\n",
        "<scratchpad>Hm.</scratchpad>\n",
        "<thinking>Hm.</thinking>\n<reflection>Yes.</reflection>",
        "[THINK]Hm.[/THINK]",
        "◁think▷Hm.◁/think▷",
        "<|begin_of_thought|>Hm.<|end_of_thought|>\n",
        "<start_working_out>Hm.<end_working_out>",
    ],
)
@pytest.mark.parametrize("answer", ["Paris", "<answer>Paris</answer>"])
def test_reasoning_is_found_in_any_marks(reasoning, answer):
    text = reasoning + answer
    assert may_hold_reasoning(text) and has_own_reasoning(text) and read_answer(text) == "Paris"
    assert "".join(split_reasoning(text)) == text


def test_what_is_no_reasoning():
    markup = "<plan>basic</plan><price>4</price>"
    assert split_reasoning(markup) == ("", markup) and read_answer("<a>1</a><result>2</result>").startswith("<a>")
    assert not may_hold_reasoning("My reasoning: it is warm.") and not has_own_reasoning("4 + 4\n<answer>8</answer>")
    assert may_hold_reasoning("## Thinking\nIt is warm.\n## Final Response\nJune.")
