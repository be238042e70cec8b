import { TOKEN_VARIABLE } from './client-configuration.ts'

/** Where jobs run: GitHub Actions, GitLab CI, Kubernetes. */
export const JOB_SYSTEMS = ['github', 'gitlab', 'pod'] as const
export type JobSystem = (typeof JOB_SYSTEMS)[number]

/** The expression by which a GitHub workflow reads its static token. */
export const GITHUB_SECRET = `\${{ secrets.${TOKEN_VARIABLE} }}`

/** The entry of `env` by which a container reads its static token. */
export const POD_SECRET = `{ name: ${TOKEN_VARIABLE}, valueFrom: { secretKeyRef: { name: terramirror-client, key: token } } }`

/** YAML comments that say where to store a static token. */
export const SECRET_HINTS: Readonly<Record<JobSystem, string>> = {
  github: `# Store the token first: gh secret set ${TOKEN_VARIABLE}`,
  gitlab: `# Store the token first, as the masked CI/CD variable ${TOKEN_VARIABLE}.`,
  pod: '# Store the token first: kubectl create secret generic terramirror-client --from-literal=token=TOKEN',
}
