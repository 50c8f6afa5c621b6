-- What each stage of a run took, beside what the run had announced.

CREATE TABLE run_stages (
    run_id VARCHAR,
    stage VARCHAR,
    seconds DOUBLE,
    peak_bytes BIGINT,
    forecast_seconds DOUBLE,
    corrected_seconds DOUBLE,
    forecast_bytes BIGINT
);
COMMENT ON TABLE run_stages IS 'One row per stage that a run brought to its end.';
COMMENT ON COLUMN run_stages.run_id IS 'runs.id.';
COMMENT ON COLUMN run_stages.stage IS 'refine, train, evaluate or report.';
COMMENT ON COLUMN run_stages.seconds IS 'By the clock; work that was already stored takes none.';
COMMENT ON COLUMN run_stages.peak_bytes IS 'The most host memory that the process held; NULL where the system does not say.';
COMMENT ON COLUMN run_stages.forecast_seconds IS 'As announced at the start, from scratch; NULL if the run had no forecast.';
COMMENT ON COLUMN run_stages.corrected_seconds IS 'The forecast at the pace of the first training steps; NULL for a stage that ended before them.';
COMMENT ON COLUMN run_stages.forecast_bytes IS 'The memory that the stage was to stay under; NULL if the run had no forecast.';
