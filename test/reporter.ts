import { mkdirSync, writeFileSync } from 'node:fs'
import { dirname } from 'node:path'
import type { UserConsoleLog } from 'vitest'
import { DefaultReporter, type Reporter, type TestModule } from 'vitest/node'
import { SKIPPED } from './prerequisites.ts'

const PROGRESS_EVERY_SECONDS = 30

/** Vitest's default reporter, with its live progress on a terminal, but without a line for each file that passes. */
export class FailuresReporter extends DefaultReporter {
  protected override printTestModule(module: TestModule): void {
    if (module.state() === 'failed') super.printTestModule(module)
  }
}

/** Prints a line every half minute, for output that is not a terminal. The run would otherwise look hung. */
export function progressReporter(print: (line: string) => void = console.log) {
  let timer: NodeJS.Timeout | undefined
  let finished = 0
  return {
    onTestRunStart(files: readonly unknown[]): void {
      let seconds = 0
      finished = 0
      timer = setInterval(() => {
        seconds += PROGRESS_EVERY_SECONDS
        print(`${finished} of ${files.length} test files finished after ${seconds} s`)
      }, PROGRESS_EVERY_SECONDS * 1_000).unref()
    },
    onTestModuleEnd(): void {
      finished += 1
    },
    onTestRunEnd(): void {
      clearInterval(timer)
    },
  } satisfies Reporter
}

/**
 * Lists the missing prerequisites of a run once, and writes the duration of each test file to `durationsFile`, slowest
 * first. It goes before Vitest's own reporter, so that the output ends with the totals.
 */
export function summaryReporter(durationsFile: string): Reporter {
  const missing = new Set<string>()
  return {
    onUserConsoleLog({ content }: UserConsoleLog) {
      for (const line of content.split('\n')) if (line.startsWith(SKIPPED)) missing.add(line.slice(SKIPPED.length))
    },
    onTestRunEnd(modules) {
      mkdirSync(dirname(durationsFile), { recursive: true })
      writeFileSync(durationsFile, formatDurations(modules))
      if (missing.size === 0) return
      console.log(`\nSome tests were skipped, because they need: ${[...missing].sort().join(', ')}.`)
      console.log('See "Prerequisites" and "Shared data" in docs/internals/testing.md.')
    },
  }
}

function formatDurations(modules: readonly TestModule[]): string {
  return modules
    .map((module) => ({ module, ms: module.diagnostic().collectDuration + module.diagnostic().duration }))
    .sort((one, other) => other.ms - one.ms)
    .map(({ module, ms }) => `${(ms / 1_000).toFixed(1)}\t${module.relativeModuleId}\t${module.project.name}\n`)
    .join('')
}
