-- A name stands for another step after each edit and at each point of a matrix. The views hide that.

CREATE TABLE points (
    point VARCHAR,
    number INTEGER,
    label VARCHAR,
    keys JSON
);
COMMENT ON TABLE points IS 'The points of the spec''s matrix, as the last refine stage had them; one row without a matrix.';
COMMENT ON COLUMN points.point IS 'Digest of keys; empty where the spec has no matrix.';
COMMENT ON COLUMN points.number IS 'Its place in the matrix, from 1.';
COMMENT ON COLUMN points.label IS 'Its keys and values as text; empty where the spec has no matrix.';
COMMENT ON COLUMN points.keys IS 'What the matrix set: key to value.';
INSERT INTO points SELECT '', 1, '', '{}' WHERE EXISTS (FROM names);

CREATE TABLE graphs (
    point VARCHAR,
    version INTEGER,
    name VARCHAR,
    step VARCHAR,
    started_at TIMESTAMP
);
COMMENT ON TABLE graphs IS 'Which step each name stood for, in every version of the graph at every point.';
COMMENT ON COLUMN graphs.point IS 'points.point.';
COMMENT ON COLUMN graphs.version IS 'From 1 at each point; a refine stage whose steps differ from the last one''s adds a version.';
COMMENT ON COLUMN graphs.name IS 'The name of a step or source in the spec.';
COMMENT ON COLUMN graphs.step IS 'steps.fingerprint; the step is not there if the run stopped before it.';
COMMENT ON COLUMN graphs.started_at IS 'When this version first ran, UTC.';
INSERT INTO graphs SELECT '', 1, name, step, (SELECT max(started_at) FROM steps) FROM names;

CREATE VIEW current_steps AS
SELECT p.label AS point, g.name AS step, s.op, s.status, s.params, s.fingerprint
FROM graphs g JOIN points p USING (point) JOIN steps s ON s.fingerprint = g.step
WHERE g.version = (SELECT max(version) FROM graphs newest WHERE newest.point = g.point);
COMMENT ON VIEW current_steps IS 'The sources and steps of the last run, by point and name.';

CREATE VIEW current_outcomes AS
SELECT c.point, c.step, o.position, o.example_id AS id,
       CASE WHEN o.action = 'kept' AND o.fell_back THEN 'fell_back' ELSE o.action END AS action,
       CASE WHEN o.action = 'kept' AND o.fell_back THEN 'fell_back_earlier' ELSE o.reason END AS reason,
       o.detail, o.transient, o.scores
FROM current_steps c JOIN outcomes o ON o.step = c.fingerprint;
COMMENT ON VIEW current_outcomes IS 'What each current step did to each row, dropped rows included.';

CREATE VIEW current_rows AS
SELECT c.point, c.step, o.position, o.example_id AS id, o.split,
       [turn.content FOR turn IN from_json(e.prompt, '[{"role": "VARCHAR", "content": "VARCHAR"}]')
        IF turn.role = 'user'][-1] AS question,
       e.answer AS reference, o.response, o.fell_back, o.candidates, e.prompt, e.meta
FROM current_steps c JOIN outcomes o ON o.step = c.fingerprint JOIN examples e USING (body);
COMMENT ON VIEW current_rows IS 'The rows that each current step passes on, with their texts.';

CREATE VIEW current_scores AS
SELECT c.point, c.step, o.position, o.example_id AS id, o.name,
       TRY_CAST(o.scores ->> o.path AS DOUBLE) AS value
FROM current_steps c JOIN (
    SELECT *, '/' || replace(replace(name, '~', '~0'), '/', '~1') AS path
    FROM (SELECT step, position, example_id, scores, unnest(json_keys(scores)) AS name FROM outcomes)
) o ON o.step = c.fingerprint
WHERE json_type(o.scores, o.path) IN ('DOUBLE', 'BIGINT', 'UBIGINT');
COMMENT ON VIEW current_scores IS 'Each single number that a current step recorded for a row, such as its cosine.';
