-- A run's overrides are data. Before, they were appended to its spec as comments.

ALTER TABLE runs ADD COLUMN overrides VARCHAR[];
ALTER TABLE runs ADD COLUMN auto_values JSON;
COMMENT ON COLUMN runs.overrides IS 'What was given with --set, in order, each as KEY=VALUE; API keys are left out.';
COMMENT ON COLUMN runs.auto_values IS 'What the keys that were auto became: points.point to section to key to value. NULL for a run of release 0.4.0 or earlier.';

UPDATE runs SET
    overrides = regexp_extract_all(regexp_extract(spec, '(\n# --set [^\s=]+=.*)+\n$'), '\n# --set (.*)', 1),
    spec = regexp_replace(spec, '(\n# --set [^\s=]+=.*)+\n$', chr(10));
