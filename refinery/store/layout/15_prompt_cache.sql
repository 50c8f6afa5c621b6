-- Prompt tokens that a service charged at another price.

CREATE TABLE prompt_cache (
    model VARCHAR,
    reads BIGINT,
    writes BIGINT
);
COMMENT ON TABLE prompt_cache IS 'One row each time that a model was closed, if its service had reported a use of its prompt cache.';
COMMENT ON COLUMN prompt_cache.model IS 'As in generations.';
COMMENT ON COLUMN prompt_cache.reads IS 'Prompt tokens that the service read from its cache.';
COMMENT ON COLUMN prompt_cache.writes IS 'Prompt tokens that it wrote to its cache.';
