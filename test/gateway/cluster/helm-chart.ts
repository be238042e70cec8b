import { expect, test } from 'vitest'
import { getPodTemplate, hasHelm, renderChart } from '../../deploy/helm.ts'
import {
  FULL_VALUES_BY_MODE,
  fleetValues,
  gateway,
  httpRoute,
  parentJobValues,
  seedJobValues,
} from '../../deploy/helm-values.ts'
import type { KubernetesResource } from '../../deploy/kubernetes.ts'
import { GATEWAY_NAMESPACE, getResourcePath, kubeAdminClient } from './api.ts'

/** The API server validates more than a schema can: fields that exclude each other, and the Pod Security Standards. */
export function defineHelmChartTests(): void {
  const releases = {
    ...FULL_VALUES_BY_MODE,
    parentJob: parentJobValues,
    seedJob: seedJobValues,
    gateway: { gateway, commonLabels: { team: 'platform' } },
    httpRoute: { ...fleetValues, httpRoute },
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
    const { spec } = getPodTemplate(renderChart(values))
    const metadata = { name: 'chart', namespace: GATEWAY_NAMESPACE }
    expect(await dryRun({ apiVersion: 'v1', kind: 'Pod', metadata, spec })).toMatch(outcome)
  })
}

function dryRun(body: KubernetesResource): Promise<string> {
  return kubeAdminClient
    .send({ method: 'POST', path: `${getResourcePath(body, '')}?fieldValidation=Strict&dryRun=All`, body })
    .then(
      () => 'accepted',
      (error: Error) => error.message,
    )
}
