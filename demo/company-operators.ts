import { requestAdmin } from '../test/fixtures/admin-client.ts'
import type { InProcessTestMirror } from '../test/fixtures/mirror-fixture.ts'

/** An admin API request by an operator or a job, and its expected status. */
interface AdminAction {
  /** How much of the history has passed by then, from 0 to 1. */
  readonly at: number
  readonly who: string
  readonly request: string
  readonly body?: object
  readonly status: number
}

const pin = (at: number, who: string, set: string, items: string[]): AdminAction => {
  return { at, who, request: `PUT /pins/${set}`, body: { items }, status: 200 }
}

const ADMIN_ACTIONS: readonly AdminAction[] = [
  pin(0.1, 'oncall', 'disaster-recovery', ['hashicorp/random', 'terraform-aws-modules/vpc/aws']),
  pin(0.2, 'oncall', 'migration', ['hashicorp/aws 5.100.0']),
  { at: 0.35, who: 'oncall', request: 'POST /refresh', body: { address: 'hashicorp/aws' }, status: 200 },
  { at: 0.5, who: 'auditor', request: 'DELETE /packages/registry.terraform.io/hashicorp/aws', status: 403 },
  { at: 0.6, who: 'auditor', request: 'GET /export?prefix=registry.terraform.io/hashicorp/random', status: 200 },
  { at: 0.7, who: 'oncall', request: 'DELETE /pins/migration', status: 204 },
  { at: 0.8, who: 'contractor', request: 'GET /stats', status: 401 },
  pin(1, 'acme/release', 'production', ['hashicorp/random 3.8.1']),
  {
    at: 1,
    who: 'acme/release',
    request: 'POST /warm',
    body: { providers: [{ source: 'hashicorp/random', version: '3.7.2' }] },
    status: 202,
  },
]

/**
 * Returns a function that replays the operators' requests up to a point in the history, from 0 to 1. This fills the
 * audit log.
 */
export function scheduleAdminActions(
  mirror: InProcessTestMirror,
  getToken: (name: string) => string,
): (progress: number) => Promise<void> {
  const pending = [...ADMIN_ACTIONS]
  return async (progress) => {
    for (const { who, request, body, status } of pending.splice(0, pending.filter(({ at }) => at <= progress).length)) {
      const [method = '', path = ''] = request.split(' ')
      const response = await requestAdmin(mirror, path, { method, body, token: getToken(who) })
      if (response.status !== status) throw new Error(`the mirror answered ${request} with ${response.text}`)
    }
  }
}
