"""The third tier, which `make test-long` runs and the weekly workflow too. With these tests, .ci/run takes over 90
minutes on two slow cores. An entry is the beginning of a test's id."""

REPEATS = """
    tests/cli/test_several_processes.py::test_one_command_trains_in_several_processes
    tests/cluster/test_bucket.py::test_a_worker_the_driver_and_the_bucket_die
    tests/cluster/test_cluster.py::test_a_killed_driver_goes_on
    tests/evals/benchmarks/test_exact.py::test_on_real_files[gsm8k]
    tests/evals/benchmarks/test_exact.py::test_on_real_files[ifeval]
    tests/evals/benchmarks/test_gold.py::test_humaneval[real]
    tests/evals/benchmarks/test_gold.py::test_mbpp[real]
    tests/evals/benchmarks/test_gold.py::test_the_right_choice[real-mmlu]
    tests/evals/test_harness.py::test_the_command_line_of_lm_eval_gives_the_stored_scores
    tests/gpu/on_cuda.py::test_repair_on_24_gigabytes
    tests/gpu/on_cuda.py::test_the_notebook_on_a_t4
    tests/gpu/test_stand_in.py::test_on_the_stand_in[cuda-long]
    tests/graph/test_faults.py::test_a_full_disk[7]
    tests/graph/test_faults.py::test_a_full_disk[9]
    tests/graph/test_reuse.py::test_with_the_encoder_as_the_gate
    tests/recipe/test_whole_runs.py::test_quickstart_shows_a_gain_and_a_loss
    tests/recipe/test_whole_runs.py::test_repair_of_an_adapter_without_rows
    tests/skills/test_staging.py::test_error_rates_with_the_flips_of_a_small_model
    tests/specs/test_reinforcement.py::test_rewriters
    tests/trainers/test_kills.py::test_and_with_other_settings
""".split()
"""A quicker test covers the same part, on less data or with other settings."""

EXPERIMENTS = """
    tests/bench/test_forgetting_apart.py::test_pieces_apart
    tests/bench/test_forgetting_compared.py::test_the_default_arms
    tests/bench/test_handbook_pieces.py::test_pieces_give_the_table
    tests/bench/test_worked_pieces.py::test_pieces_give_the_table
""".split()
"""They run the scripts of experiments, which are no part of the product."""

LONG = (*REPEATS, *EXPERIMENTS)
