-- Costs are computed again only where their inputs have changed.

ALTER TABLE costs ADD COLUMN inputs VARCHAR;
COMMENT ON COLUMN costs.inputs IS 'Digest of the weights, rows and changed items behind the costs; NULL where it is not known.';
