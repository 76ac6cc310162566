/**
 * Sends the manifests of `examples/deploy` to a real Kubernetes API server, with strict field validation and with Pod
 * Security admission. No controller runs, so the tests create the pods from the templates themselves.
 */
import { readdirSync } from 'node:fs'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { DEPLOY_FOLDER, parseDeployFile, type Yaml } from '../support/docs/deployment-files.ts'
import { KubernetesApi, kubernetesMissing } from '../support/network/kubernetes-api.ts'

const missing = kubernetesMissing()
if (missing !== undefined) process.stderr.write(`\n!!! the Kubernetes manifests are not validated: ${missing}\n\n`)

const FILES = readdirSync(`${DEPLOY_FOLDER}kubernetes`).filter((file) => file !== 'namespace.yaml')
const WORKLOADS = ['deployment.yaml', 'statefulset.yaml', 'gateway.yaml']

/** Returns the pod that a controller would create for the workload in a file. */
function podOf(file: string): Yaml {
  const [{ metadata, spec }] = parseDeployFile(`kubernetes/${file}`)
  const claims: string[] = (spec.volumeClaimTemplates ?? []).map((claim: Yaml) => claim.metadata.name)
  const volumes = claims.map((name) => ({ name, persistentVolumeClaim: { claimName: name } }))
  return {
    apiVersion: 'v1',
    kind: 'Pod',
    metadata: { ...spec.template.metadata, name: `${metadata.name}-0` },
    spec: { ...spec.template.spec, volumes: [...volumes, ...(spec.template.spec.volumes ?? [])] },
  }
}

describe.skipIf(missing !== undefined)('the Kubernetes API server', () => {
  const [namespace] = parseDeployFile('kubernetes/namespace.yaml')
  let api: KubernetesApi
  const tryCreating = (manifest: Yaml) => api.create(manifest, namespace.metadata.name, 'dryRun=All')

  beforeAll(async () => {
    api = await KubernetesApi.start()
    await api.must('POST', '/api/v1/namespaces?fieldValidation=Strict', namespace)
    const accounts = `/api/v1/namespaces/${namespace.metadata.name}/serviceaccounts`
    await api.must('POST', accounts, { metadata: { name: 'default' } })
  }, 120_000)
  afterAll(() => api?.stop())

  it.each(FILES)('accepts every object in %s without a warning', async (file) => {
    for (const manifest of parseDeployFile(`kubernetes/${file}`)) {
      const { status, body, warnings } = await tryCreating(manifest)
      expect({ status, warnings }, body.message).toEqual({ status: 201, warnings: [] })
    }
  })

  it.each(WORKLOADS)('admits the pod of %s at the level restricted', async (file) => {
    const { status, body } = await tryCreating(podOf(file))
    expect(status, body.message).toBe(201)
  })

  it('refuses a pod that lacks a setting which only the level restricted requires', async () => {
    const pod = podOf('deployment.yaml')
    delete pod.spec.securityContext.seccompProfile
    const { status, body } = await tryCreating(pod)
    expect([status, body.message]).toEqual([403, expect.stringMatching(/violates PodSecurity "restricted.*seccomp/)])
  })

  it('refuses a manifest with a misspelt field', async () => {
    const [deployment] = parseDeployFile('kubernetes/deployment.yaml')
    deployment.spec.template.spec.terminationGracePeriod = 45
    const { status, body } = await tryCreating(deployment)
    expect([status, body.message]).toEqual([400, expect.stringContaining('unknown field')])
  })
})
