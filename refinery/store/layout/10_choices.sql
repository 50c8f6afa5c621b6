-- The choice among `train.select.among` is a result; the folder `model` is an export of it.

CREATE TABLE choices (
    point VARCHAR,
    method VARCHAR,
    checkpoint VARCHAR,
    validation DOUBLE,
    general DOUBLE,
    chosen BOOLEAN,
    purpose VARCHAR,
    tuned VARCHAR
);
COMMENT ON TABLE choices IS 'The candidates of train.select.among, as the last training run left them. A run from before this table has none: its winner is the one in its folder `model`.';
COMMENT ON COLUMN choices.point IS 'cells.point.';
COMMENT ON COLUMN choices.method IS 'The method''s name in the spec.';
COMMENT ON COLUMN choices.checkpoint IS 'checkpoints.fingerprint of its first seed.';
COMMENT ON COLUMN choices.validation IS 'Its validation score or loss, as in scores; NULL where it was not measured.';
COMMENT ON COLUMN choices.general IS 'Its mean change of general skill against the base, on the items set aside for choosing; NULL where it was not measured.';
COMMENT ON COLUMN choices.chosen IS 'True for the winner.';
COMMENT ON COLUMN choices.purpose IS 'finetune, or repair if it starts from one of the spec''s checkpoints.';
COMMENT ON COLUMN choices.tuned IS 'For a repair, the name of that checkpoint; else empty.';
