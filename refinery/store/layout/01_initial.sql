-- Everything from a run of the graph to the scores of a checkpoint.

CREATE TABLE migrations (
    name VARCHAR,
    applied_at TIMESTAMP
);
COMMENT ON TABLE migrations IS 'The layout changes applied to this store.';
COMMENT ON COLUMN migrations.name IS 'A file of refinery/store/layout, without its number.';
COMMENT ON COLUMN migrations.applied_at IS 'UTC.';

CREATE TABLE runs (
    id VARCHAR,
    name VARCHAR,
    spec VARCHAR,
    spec_digest VARCHAR,
    versions JSON,
    status VARCHAR,
    started_at TIMESTAMP,
    finished_at TIMESTAMP
);
COMMENT ON TABLE runs IS 'One row per command that wrote to this store.';
COMMENT ON COLUMN runs.id IS 'Random identifier, made when the run started.';
COMMENT ON COLUMN runs.name IS 'The spec''s name.';
COMMENT ON COLUMN runs.spec IS 'The spec as it was run, as YAML text. API keys stand as ${VARIABLE} only.';
COMMENT ON COLUMN runs.spec_digest IS 'Digest of the resolved spec, defaults included.';
COMMENT ON COLUMN runs.versions IS 'Python, Refinery and library versions, and the hardware: name to text.';
COMMENT ON COLUMN runs.status IS 'running, complete, failed or interrupted; a killed run stays running.';
COMMENT ON COLUMN runs.started_at IS 'UTC.';
COMMENT ON COLUMN runs.finished_at IS 'UTC; NULL while running and after a kill.';

CREATE TABLE steps (
    fingerprint VARCHAR,
    run_id VARCHAR,
    name VARCHAR,
    op VARCHAR,
    version INTEGER,
    params JSON,
    upstream VARCHAR[],
    models JSON,
    status VARCHAR,
    started_at TIMESTAMP,
    finished_at TIMESTAMP
);
COMMENT ON TABLE steps IS 'One row per step fingerprint of the refinement graph. The source is a step too, with op ''source''.';
COMMENT ON COLUMN steps.fingerprint IS 'Digest of resolved parameters, op version, models and upstream fingerprints.';
COMMENT ON COLUMN steps.run_id IS 'The run that last worked on it (runs.id).';
COMMENT ON COLUMN steps.name IS 'The step''s name in the spec.';
COMMENT ON COLUMN steps.op IS 'The operation: a file name under refinery/ops, or ''source''.';
COMMENT ON COLUMN steps.version IS 'The operation''s VERSION.';
COMMENT ON COLUMN steps.params IS 'Every parameter, defaults included.';
COMMENT ON COLUMN steps.upstream IS 'Fingerprints of the steps it reads, in order.';
COMMENT ON COLUMN steps.models IS 'Model name in the spec to identity: weights digest, or served model and provider.';
COMMENT ON COLUMN steps.status IS 'running or complete; a step that was interrupted stays running.';
COMMENT ON COLUMN steps.started_at IS 'UTC.';
COMMENT ON COLUMN steps.finished_at IS 'UTC; NULL until complete.';

CREATE TABLE examples (
    body VARCHAR,
    prompt JSON,
    answer VARCHAR,
    split VARCHAR,
    parents VARCHAR[],
    meta JSON
);
COMMENT ON TABLE examples IS 'What row steps leave alone of an example, stored once however many steps it passed.';
COMMENT ON COLUMN examples.body IS 'Digest of the other columns; outcomes.body names it.';
COMMENT ON COLUMN examples.prompt IS 'Chat messages before the answer: a list of {role, content}.';
COMMENT ON COLUMN examples.answer IS 'The reference answer, never changed by a step.';
COMMENT ON COLUMN examples.split IS 'train, validation or test.';
COMMENT ON COLUMN examples.parents IS 'Ids of the examples this one was made from; empty for source rows.';
COMMENT ON COLUMN examples.meta IS 'The source row''s columns.';

CREATE TABLE outcomes (
    step VARCHAR,
    position BIGINT,
    example_id VARCHAR,
    action VARCHAR,
    reason VARCHAR,
    detail VARCHAR,
    transient BOOLEAN,
    scores JSON,
    body VARCHAR,
    response VARCHAR,
    candidates VARCHAR[],
    fell_back BOOLEAN
);
COMMENT ON TABLE outcomes IS 'What one step did to one example: exactly one row for each example that went in or was made.';
COMMENT ON COLUMN outcomes.step IS 'steps.fingerprint.';
COMMENT ON COLUMN outcomes.position IS 'Order of the example within the step, from 0.';
COMMENT ON COLUMN outcomes.example_id IS 'Stable id of the example; joins the same example across row steps.';
COMMENT ON COLUMN outcomes.action IS 'kept, changed, fell_back, dropped or created.';
COMMENT ON COLUMN outcomes.reason IS 'A fixed snake_case word: ok, below_threshold, server_error.';
COMMENT ON COLUMN outcomes.detail IS 'More about the reason, for people.';
COMMENT ON COLUMN outcomes.transient IS 'True where running the step again may succeed.';
COMMENT ON COLUMN outcomes.scores IS 'Every number that decided the outcome.';
COMMENT ON COLUMN outcomes.body IS 'examples.body of the example after the step; NULL where dropped.';
COMMENT ON COLUMN outcomes.response IS 'The supervision after the step; NULL where dropped.';
COMMENT ON COLUMN outcomes.candidates IS 'Samples that response was or will be chosen from; NULL where dropped.';
COMMENT ON COLUMN outcomes.fell_back IS 'True once this or an earlier step put the reference back; NULL where dropped.';

CREATE TABLE diagnostics (
    step VARCHAR,
    family VARCHAR,
    name VARCHAR,
    value DOUBLE,
    n BIGINT,
    low DOUBLE,
    high DOUBLE,
    detail JSON
);
COMMENT ON TABLE diagnostics IS 'Measures of how a step''s responses differ from the raw answers.';
COMMENT ON COLUMN diagnostics.step IS 'steps.fingerprint.';
COMMENT ON COLUMN diagnostics.family IS 'The kind of measure: embedding, length, ngram.';
COMMENT ON COLUMN diagnostics.name IS 'The measure.';
COMMENT ON COLUMN diagnostics.value IS 'Its value.';
COMMENT ON COLUMN diagnostics.n IS 'Rows it was computed on.';
COMMENT ON COLUMN diagnostics.low IS 'Lower end of the 95% interval; NULL where there is none.';
COMMENT ON COLUMN diagnostics.high IS 'Upper end of the 95% interval; NULL where there is none.';
COMMENT ON COLUMN diagnostics.detail IS 'Histograms, percentiles and settings behind the value.';

CREATE TABLE generations (
    digest VARCHAR,
    model VARCHAR,
    request JSON,
    max_tokens INTEGER,
    text VARCHAR,
    finish_reason VARCHAR,
    prompt_tokens INTEGER,
    completion_tokens INTEGER,
    created_at TIMESTAMP
);
COMMENT ON TABLE generations IS 'The request cache: each answered request for text. A digest may stand for several max_tokens.';
COMMENT ON COLUMN generations.digest IS 'Digest of everything that shapes the answer; see refinery/models/cache/.';
COMMENT ON COLUMN generations.model IS 'Identity of the model asked: weights digest, or served model and provider.';
COMMENT ON COLUMN generations.request IS 'What was asked: messages and, for text, sampling and sample index; never a key.';
COMMENT ON COLUMN generations.max_tokens IS 'Limit in force; outside the digest: an answer that ended itself is reused.';
COMMENT ON COLUMN generations.text IS 'The answer.';
COMMENT ON COLUMN generations.finish_reason IS 'stop: ended by itself; length: cut at max_tokens or at the context''s end.';
COMMENT ON COLUMN generations.prompt_tokens IS 'Tokens of the rendered prompt; 0 where the server did not say.';
COMMENT ON COLUMN generations.completion_tokens IS 'Tokens of the answer; 0 where the server did not say.';
COMMENT ON COLUMN generations.created_at IS 'UTC.';

CREATE TABLE likelihoods (
    digest VARCHAR,
    model VARCHAR,
    request JSON,
    logprobs DOUBLE[],
    created_at TIMESTAMP
);
COMMENT ON TABLE likelihoods IS 'The request cache: each scored continuation.';
COMMENT ON COLUMN likelihoods.digest IS 'Digest of everything that shapes the answer; see refinery/models/cache/.';
COMMENT ON COLUMN likelihoods.model IS 'Identity of the model asked: weights digest, or served model and provider.';
COMMENT ON COLUMN likelihoods.request IS 'What was asked: messages and, for text, sampling and sample index; never a key.';
COMMENT ON COLUMN likelihoods.logprobs IS 'Log-probability of each token of the continuation, in nats.';
COMMENT ON COLUMN likelihoods.created_at IS 'UTC.';

CREATE TABLE checkpoints (
    fingerprint VARCHAR,
    run_id VARCHAR,
    name VARCHAR,
    method VARCHAR,
    role VARCHAR,
    seed BIGINT,
    params JSON,
    data_fingerprint VARCHAR,
    base VARCHAR,
    path VARCHAR,
    status VARCHAR,
    manifest JSON,
    started_at TIMESTAMP,
    finished_at TIMESTAMP
);
COMMENT ON TABLE checkpoints IS 'One row per set of weights: trained, tried while tuning, or the base they started from.';
COMMENT ON COLUMN checkpoints.fingerprint IS 'Digest of method, parameters, seed, data fingerprint and base weights.';
COMMENT ON COLUMN checkpoints.run_id IS 'The run that last worked on it (runs.id).';
COMMENT ON COLUMN checkpoints.name IS 'The method''s name in the spec.';
COMMENT ON COLUMN checkpoints.method IS 'The method: a file name under trainers/methods; empty for the base.';
COMMENT ON COLUMN checkpoints.role IS 'final, tuning, stage, part, former (final in an earlier spec) or base.';
COMMENT ON COLUMN checkpoints.seed IS 'Training seed.';
COMMENT ON COLUMN checkpoints.params IS 'Every parameter, defaults included.';
COMMENT ON COLUMN checkpoints.data_fingerprint IS 'steps.fingerprint of the rows it was trained on.';
COMMENT ON COLUMN checkpoints.base IS 'Identity of the weights it started from.';
COMMENT ON COLUMN checkpoints.path IS 'Folder of the weights, as given to the run.';
COMMENT ON COLUMN checkpoints.status IS 'running, complete or failed.';
COMMENT ON COLUMN checkpoints.manifest IS 'The manifest written beside the weights when they were complete; or why it failed.';
COMMENT ON COLUMN checkpoints.started_at IS 'UTC.';
COMMENT ON COLUMN checkpoints.finished_at IS 'UTC; NULL until complete.';

CREATE TABLE training_metrics (
    checkpoint VARCHAR,
    step BIGINT,
    name VARCHAR,
    value DOUBLE
);
COMMENT ON TABLE training_metrics IS 'What training logged.';
COMMENT ON COLUMN training_metrics.checkpoint IS 'checkpoints.fingerprint.';
COMMENT ON COLUMN training_metrics.step IS 'Optimizer step, from 1.';
COMMENT ON COLUMN training_metrics.name IS 'The metric: loss, learning_rate, grad_norm.';
COMMENT ON COLUMN training_metrics.value IS 'Its value.';

CREATE TABLE scores (
    checkpoint VARCHAR,
    benchmark VARCHAR,
    metric VARCHAR,
    value DOUBLE,
    low DOUBLE,
    high DOUBLE,
    n BIGINT,
    fingerprint VARCHAR,
    higher_is_better BOOLEAN,
    settings JSON
);
COMMENT ON TABLE scores IS 'One metric of one checkpoint on one benchmark.';
COMMENT ON COLUMN scores.checkpoint IS 'checkpoints.fingerprint.';
COMMENT ON COLUMN scores.benchmark IS 'The benchmark''s name.';
COMMENT ON COLUMN scores.metric IS 'The metric''s name.';
COMMENT ON COLUMN scores.value IS 'Mean over the items.';
COMMENT ON COLUMN scores.low IS 'Lower end of the 95% interval.';
COMMENT ON COLUMN scores.high IS 'Upper end of the 95% interval.';
COMMENT ON COLUMN scores.n IS 'Items.';
COMMENT ON COLUMN scores.fingerprint IS 'Digest of what must be equal for two scores to be comparable.';
COMMENT ON COLUMN scores.higher_is_better IS 'Direction of the metric.';
COMMENT ON COLUMN scores.settings IS 'What the fingerprint digests, readable.';

CREATE TABLE samples (
    checkpoint VARCHAR,
    benchmark VARCHAR,
    metric VARCHAR,
    item VARCHAR,
    value DOUBLE,
    prompt VARCHAR,
    target VARCHAR,
    response VARCHAR,
    fingerprint VARCHAR
);
COMMENT ON TABLE samples IS 'One benchmark item as one checkpoint answered it.';
COMMENT ON COLUMN samples.checkpoint IS 'checkpoints.fingerprint.';
COMMENT ON COLUMN samples.benchmark IS 'The benchmark''s name.';
COMMENT ON COLUMN samples.metric IS 'The metric''s name.';
COMMENT ON COLUMN samples.item IS 'The item''s id; joins the same item across checkpoints.';
COMMENT ON COLUMN samples.value IS 'The item''s value of the metric.';
COMMENT ON COLUMN samples.prompt IS 'The rendered prompt.';
COMMENT ON COLUMN samples.target IS 'The expected answer.';
COMMENT ON COLUMN samples.response IS 'What the checkpoint answered.';
COMMENT ON COLUMN samples.fingerprint IS 'scores.fingerprint.';
