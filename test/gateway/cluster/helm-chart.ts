import { expect, test } from 'vitest'
import { hasHelm, podOf, renderChart } from '../../deploy/helm.ts'
import { FULL_RELEASES, fleet, gateway, httpRoute, parentJob, seedJob } from '../../deploy/helm-values.ts'
import type { Resource } from '../../deploy/kubernetes.ts'
import { admin, OWN_NAMESPACE, pathOf } from './api.ts'

/** The API server validates more than a schema can: fields that exclude each other, and the Pod Security Standards. */
export function testHelmChart(): void {
  const releases = {
    ...FULL_RELEASES,
    parentJob,
    seedJob,
    gateway: { gateway, commonLabels: { team: 'platform' } },
    httpRoute: { ...fleet, httpRoute },
  }

  test.runIf(hasHelm).each(Object.entries(releases))(
    'the API server accepts the Helm release %s',
    async (_, values) => {
      const resources = renderChart(values, { release: 'chart' }).filter(({ kind }) => kind !== 'ServiceMonitor')
      for (const each of resources) expect(await dryRun(each), each.kind).toMatch(/^accepted$|already exists$/)
    },
  )

  test.runIf(hasHelm).each([
    [{}, /^accepted$/],
    [{ podSecurityContext: { runAsUser: null, runAsGroup: null, fsGroup: null } }, /^accepted$/],
    [{ securityContext: null }, /violates PodSecurity/],
  ])('with the values %j, pod admission in a restricted namespace gives %s', async (values, outcome) => {
    const { spec } = podOf(renderChart(values))
    const metadata = { name: 'chart', namespace: OWN_NAMESPACE }
    expect(await dryRun({ apiVersion: 'v1', kind: 'Pod', metadata, spec })).toMatch(outcome)
  })
}

function dryRun(body: Resource): Promise<string> {
  return admin.send({ method: 'POST', path: `${pathOf(body, '')}?fieldValidation=Strict&dryRun=All`, body }).then(
    () => 'accepted',
    (error: Error) => error.message,
  )
}
