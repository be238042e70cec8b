import { chmodSync, mkdtempSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'

// Commands look for config.yaml and data/ in the working directory, and the clone may have both.
process.chdir(mkdtempSync(join(tmpdir(), 'cwd-')))
// Root runs some commands as other users.
chmodSync('.', 0o755)
