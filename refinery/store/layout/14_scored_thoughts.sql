-- The first release scored a model's reasoning as part of its answer. Those evaluations get a fingerprint that no run asks
-- for: their scores are still shown, and never reused.

CREATE TEMPORARY TABLE with_thoughts AS
SELECT DISTINCT fingerprint FROM samples JOIN scores USING (checkpoint, benchmark, metric, fingerprint)
WHERE (settings ->> 'thoughts') IS NULL
  AND regexp_matches(response, '[<\[]/?(think|thinking|thought|reasoning)[>\]]|<\|channel\|?>|<seed:think>|<\|START_THINKING\|>|◁think▷', 'i');

UPDATE scores SET fingerprint = md5(fingerprint) WHERE fingerprint IN (FROM with_thoughts);
UPDATE samples SET fingerprint = md5(fingerprint) WHERE fingerprint IN (FROM with_thoughts);
DROP TABLE with_thoughts;
