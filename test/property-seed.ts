import fc from 'fast-check'

// Every run generates the same cases, unless TEST_SEED asks for others. A test's own seed takes precedence.
fc.configureGlobal({ seed: Number(process.env.TEST_SEED ?? 1) })
