# yaml-language-server: $schema=deploy/config.schema.json
# Configuration of Terramirror. The file is optional. Unchanged, this example sets the defaults.
#
#   terramirror serve --config FILE      without it, ./config.yaml is read if it exists
#   terramirror serve --set listen.port=9443 --set upstream.retries=5
#
# To use a setting, remove the "#" from its "#key: value" line.
# In strings, ${env:NAME} expands to an environment variable and ${file:PATH} to a file's content. Use them for secrets.
# Write $${ for a literal ${.
# Sizes: 500kB, 20MB, 2GB (powers of 1000) or 20MiB (powers of 1024). Times: 500ms, 30s, 5m, 24h, 7d.
# Relative paths are resolved from the directory of this file.

# Where clients connect.
listen:
  host: 127.0.0.1 # address or name to listen on; 0.0.0.0 or :: for all
  port: 8443 # 0 picks a free port
  maxConnections: 4096 # half of them can have a request in progress; see docs/limits.md
  #trustedProxies: [10.0.0.0/8] # reverse proxies whose X-Forwarded-For header is trusted for the log
  #dualStack: true # with host 0.0.0.0, accept IPv6 connections too
  #behindTlsProxy: true # a reverse proxy has the certificate for publicUrl, so the mirror's does not need that name
  # auto creates a private CA at the first start. Clients trust ca.pem in dataDir/trust (or ca-bundle.pem,
  # which also has the public roots). The certificate covers localhost, this machine's name, listen.host and publicUrl.
  tls: auto
  # auto: true is the long form of auto; names lists additional names and addresses that clients use.
  #tls: { auto: true, names: [mirror.ci.svc, 10.1.2.3] }
  # Your own certificate. certFile has the chain, the server's certificate first; keyFile is its key without a password.
  # clientCaFile requires a client certificate from that CA (mutual TLS). All three are reloaded when they change.
  #tls: { certFile: ./tls/tls.crt, keyFile: ./tls/tls.key, clientCaFile: ./tls/client-ca.pem }
  # tls: off serves plain http, for a reverse proxy that terminates TLS. Clients reject a network mirror without https.

# The URL that clients use. It determines the names in the certificate and the URLs in printed client configurations.
#publicUrl: https://mirror.example.com/

dataDir: ./data # archives, checksums, signatures and records; safe to copy
#stateDir: ./data/state # TLS keys and other private state; never share it between instances; default: state in dataDir
mode: online # online, or sealed for air-gapped networks: fetches nothing; serves cached items and in-house origins
#trustedExportKeys: [./export-keys.asc] # one must sign each import and seed; OpenPGP files or armored keys
#ignoreBansFrom: [3f2b8c1e-7a54-4d09-9c6b-52e1a0d4f7b3] # mirrors whose imported bans do not apply
# A sidecar in an air-gapped subnet has either a seed or a parent; see docs/sidecar.md.
#seed: /seed # an export, or a directory of exports, to import before the mirror is ready; implies mode: sealed
#seedInPlace: false # leaves each archive in the seed until it is first used
#parent: # another Terramirror, from which everything is fetched
  #url: https://mirror.example.com/ # the parent's URL
  #caFile: ./parent-ca.pem # trusted in addition to the public roots
  #tokenFile: ./parent-token # a client token or a JWT; read again when it changes
#clientConfigDir: /terramirror # where a sidecar writes its runner's CLI and git configuration; needs listen.tls: off
#transparent: # also serves downloads under the real names of their hosts; see docs/real-names.md
  #hosts: [registry.terraform.io, registry.opentofu.org] # hosts of origins, git or programs
  # tls: auto, the default, creates a second CA. off is for an ingress that keeps the Host header.
  #listen: { host: 127.0.0.1, port: 443, tls: { certFile: ./tls/names.crt, keyFile: ./tls/names.key } }
# The origin for names without a host in commands, and for source addresses that begin with this
# mirror's own host: rarely needed, see docs/configuration.md. Default: the origin if there is exactly one,
# otherwise registry.terraform.io.
#defaultOrigin: registry.acme.example

# The registries that the mirror serves. Write each as host[:port], as it appears in source addresses.
# *.domain matches all subdomains.
# Default: registry.terraform.io and registry.opentofu.org. If you list any remote registry, also list the
# public ones that you want to keep. In-house origins do not replace the default.
origins:
  registry.terraform.io:
  registry.opentofu.org:
    # Rules for this origin. Omitted settings come from the verification section below. Most providers of this
    # registry are not signed, so whenListed is its default, even in your own list.
    verification:
      signatures: whenListed # required, whenListed or addIfMissing
      #expiredKeys: refuse # accept: if a registry lists it, or it signed while valid; refuse: reject expired keys
  #registry.acme.example:
    #token: ${env:ACME_TOKEN} # sent to this host, and to the service URLs in its discovery response
    #address: 10.1.2.3:8443 # connect here instead of the host's own address; TLS still checks the host's name
    # services: base URLs to use instead of discovery.
    #services:
      #providers.v1: https://registry.acme.example/v1/providers/ # of the provider registry
      #modules.v1: https://registry.acme.example/v1/modules/ # of the module registry
    #caFile: ./acme-ca.pem # trusted in addition to the public roots, for this origin and the hosts that it links to
    #allowPrivateAddresses: true # allow private addresses for this origin and the hosts that it links to; default false
    #allowedHosts: ["*.acme.example"] # the hosts that this origin may link to; default: any public host
    #useHostCredentials: true # the credentials in hosts may fetch private content for its items; default false
    #allowHttp: true # allow plain http for services (above) and links, and credentials with an http url; default false
    #freshness: { versions: 10s } # how long its version lists are cached; default: freshness.versions
  #dev.acme.example:
    #url: http://localhost:9000 # where the registry is, if not at its name; may be plain http and private
  #tf.acme.example:
    #filesystem: ./in-house # your own providers and modules, see docs/in-house.md; the host needs no DNS entry
    #keys: ./release.asc # public keys of the publishers, who must then sign; default: the mirror signs
  #tools.acme.example:
    #filesystem: ./tools # a second in-house origin
    #signingKeyFile: ./signing-key.asc # the private key that the mirror signs with; default: one that it creates
  #partner.example:
    #networkMirror: https://files.partner.example/providers/ # an origin that offers only the network mirror protocol
    #verification: { signatures: whenListed } # required here, because a network mirror has no signatures

# Credentials for other hosts that origins link to (archives, git repositories of modules).
hosts:
  #git.acme.example:
    #token: ${file:./git-token} # sent as a bearer token; to git as a password
    #caFile: ./acme-ca.pem # trusted in addition to the public roots, for this host
    #sshKeyFile: ./id_ed25519 # for git::ssh sources at this host
    #knownHostsFile: ./known_hosts # its host key, as ssh-keyscan prints it; required with sshKeyFile
  #files.acme.example:8443:
    #basic: mirror:${env:FILES_PASSWORD} # user:password

# Git hosts whose repositories are served below /git/HOST/, read-only. Their credentials go in "hosts".
git:
  #git.acme.example:
    #include: ["platform/**"] # the repositories that are served, to every client whose policy allows them
    #url: ssh://git@git.acme.example:2222/srv/git/ # where the mirror fetches them; default https://HOST/
    #aliases: [{ prefix: "ssh://git@git.acme.example:7999/", path: scm/ }] # other URLs of this host in module sources
    #caseSensitive: true # acme/Net and acme/net are different repositories; default false
    #commitsById: pullRequests # which commits outside branches and tags clients can fetch: any or pullRequests
    #address: 10.1.2.3:8443 # connect here instead of resolving the name; TLS still checks the name
    #allowPrivateAddresses: true # this host may have a private address; default false

# Serves terraform, tofu and terragrunt themselves: see docs/origins.md. "programs: {}" is enough.
#programs:
  #terraform: # or tofu, or terragrunt
    #url: https://files.acme.example/terraform/ # replaces the vendor's release site
    #keys: ./release.asc # replaces the vendor's built-in key
    #caFile: ./acme-ca.pem # trusted in addition to the public roots
    #allowPrivateAddresses: true # this site may have a private address; default false

# How requests are sent to origins.
upstream:
  connectTimeout: 5s # for the DNS lookup, the connection and the TLS handshake
  idleTimeout: 60s # how long to wait for a response, or for more of its data
  metadataTimeout: 8s # how long a client's request for metadata may wait for the origin
  minRate: 1kB # a download slower than this, per second, is aborted and resumed; 0B for no limit
  retries: 3 # how many times a failed request is retried
  concurrency: 32 # connections to each host of an origin, counted separately for metadata and archives
  #proxy: http://user:password@proxy.example:3128 # or off; default: the variables HTTPS_PROXY, HTTP_PROXY and NO_PROXY
  #noProxy: localhost,.acme.example,10.0.0.0/8 # bypass the proxy; NO_PROXY is ignored if proxy is set here
  #caFile: ./corporate-ca.pem # trusted in addition to the public roots, for all origins (TLS-inspecting proxies)
  allowLegacyTls: false # true: also connect through firewalls that lack secure renegotiation (RFC 5746)
  #userAgent: Terramirror (platform-team@acme.example) # the User-Agent header sent to origins

# How long responses from origins are cached before they are requested again.
freshness:
  versions: 5m # version lists
  discovery: 1h # service discovery documents
  notFound: 30s # "not found" responses; at most 60s

# How archives are stored and served.
archives:
  #maxSize: 100GB # maximum disk usage; the least recently used items are evicted; default: no limit
  #minFree: 5GB # evict archives to keep this much free, even if other programs fill the disk; default: no limit
  maxArchiveSize: 2GB # larger archives are rejected; for modules, this limits the packed and the unpacked size
  keepLfsPointers: [] # modules that are fetched without their Git LFS files, such as acme/demo/aws
  recheckAfter: 24h # a cached archive is hashed again before it is served if the last check is older than this
  # verified sends an uncached archive once it is verified. progressive streams it, but holds back the last 64 KB.
  delivery: verified
  # Also serves /providers-uncompressed/. It needs committed lock files, completed by "terramirror lock".
  uncompressed: false

# How providers are verified, unless their origin overrides it.
verification:
  signatures: required # whenListed: without listed keys, checksums are enough; addIfMissing: the mirror signs them too
  expiredKeys: accept # accept: if a registry lists it, or it signed while valid; refuse: reject expired keys

# High availability: several replicas share an S3 bucket or an Azure Blob container, see docs/high-availability.md.
# Credentials come from the environment or a role.
#shared:
  #bucket: terramirror/prod # BUCKET or BUCKET/PREFIX
  #key: ${file:./shared-key} # the same on all replicas; `terramirror token --key` prints one
  #azure: # Azure Blob Storage instead of S3; bucket names the container
    #account: acmemirror # the storage account
    #key: ${file:./azure-key} # default: workload identity, or a service principal from AZURE_* variables
    #managedIdentity: false # true: the machine's managed identity, instead of a key
  #endpoint: https://s3.acme.example # omit for AWS and Azure
  #addressingStyle: virtual # S3 only; default: path with an endpoint, otherwise virtual
  #region: eu-central-1 # S3 only; default: AWS_REGION, AWS_DEFAULT_REGION, the profile, or us-east-1
  #caFile: ./corporate-ca.pem # trusted for the bucket and its sign-in service
  #useProxy: auto # or always, never; auto uses upstream.proxy if a direct connection fails
  #encryption: aws:kms # S3 only; or AES256, aws:kms:dsse; if the bucket policy requires the header
  #kmsKeyId: alias/terramirror # S3 only; the KMS key, instead of the default one
  #maxSize: 500GB # the total size of the archives in the bucket; default: no limit
  #maxAge: 180d # evict what no replica has served for this long; default: never
  #syncEvery: 5s # how often a replica checks for changes that operators made on other replicas
  #takeoverAfter: 10s # if a replica is silent for this long, another one takes over its downloads
  #outageTimeout: 60s # how long a request for an uncached archive waits while the bucket is down

# Client authentication: see docs/access.md. A mirror with private items that other machines can reach needs this
# section, or "auth: off" if the network is trusted.
#auth:
  #anonymous: refuse # or the policy for clients without credentials for this mirror
  #tokens: # "terramirror token NAME" creates one
    #payments: # the token's name in the log
      #sha256: 9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c # only the token's hash is stored
      #policy: payments # one of policies; default: only the global policy applies
      #expires: 2027-06-30 # its last day, in UTC
      #revoked: false # true: reject the token, and tell the client that it was revoked
      #inPath: false # true: also accept the token in the URL, as /t/TOKEN/, where errors and logs can reveal it
  #identities: # OIDC tokens (JWTs) from CI systems and clusters
    #- name: github
      #issuer: https://token.actions.githubusercontent.com # "iss" of the tokens
      #audience: https://mirror.example.com/ # their "aud"
      #claims: { repository_owner_id: "1234567" } # all must match
      #policy: payments # as for a token
      #leeway: 60s # how long a token is still accepted after it has expired
      #admin: { role: warm, pins: ["github-{repository_id}"] } # each repository can warm its own pin set; default: none
    #- name: staff # people who run "terramirror login"
      #issuer: https://sso.example.com # your OIDC provider
      #audience: terramirror # the client ID, so that ID tokens are accepted
      #claims: { groups: platform } # without claims, every account at the provider matches
      #policy: all # if one token or identity has a policy, give one to each
      #admin: { role: read } # a role in the admin API, which policies do not restrict, except warm; default: none
  #login: # lets people sign in: see docs/company-setup.md
    #identity: staff # the entry of identities that accepts their tokens
    #clientId: terramirror # a public client at the provider
    #publicClientSecret: of-a-desktop-client # only for providers such as Google; anyone can read it
    #scopes: [openid, profile, email, offline_access] # what clients request
    #parameters: { prompt: consent } # additional parameters of the authorization request
    #ports: [10000, 10010] # for the redirect to http://localhost:PORT/login
    #browser: # also for the catalog and the console; "browser: {}" uses the client above
      #clientId: terramirror-web # a separate web client at the provider
      #clientSecret: ${env:OIDC_CLIENT_SECRET} # its secret
  #linksValidFor: 1h # how long the signed links in metadata responses are valid
  #linkKey: ${env:LINK_KEY} # signs links; default: a key created in stateDir/link-key

# The global policy, which applies to all clients: see docs/policies.md.
#policy:
  #providers: { include: ["*/*/*"], exclude: ["*/*/abandoned"] } # HOST/NAMESPACE/TYPE; the host * covers both clients
  #modules: { include: ["*/terraform-aws-modules/*/*"], exclude: [] } # the same for registry modules
  #git: { include: ["git.acme.example/platform/*"], exclude: [] } # and for git repositories
  #programs: { include: [terraform, tofu], exclude: [] } # and for programs
  #versions: # other versions are hidden
    #"*/hashicorp/aws": ">= 5.0, != 5.90.0"
    #"*/hashicorp/google": { constraint: "< 7.0", reason: Not tested yet } # clients see the reason
  #minimumAge: 3d # a version is hidden until it is this old
  #minimumAgeFor: { "*/hashicorp/aws 5.90.1": 0s } # another age for these patterns or versions
  #ageFromFirstSeen: true # a version without a date ages from when this mirror first saw it; default: it counts as old
  #preReleases: false # hides versions such as 6.0.0-beta1
  #signers: { "*/hashicorp/*": ["34365D9472D7468F", "0C0AF313E5FD9F80"] } # one of these keys must sign
  #enforce: true # false: hides nothing, and reports what it would hide

# Named policies for the clients in auth, with the same settings as policy. Both policies must allow an item.
#policies:
  #payments: { providers: { include: ["*/hashicorp/*"] } } # denies by default; add modules: {} or git: {} if needed
  #all: { providers: {}, modules: {}, git: {}, programs: {} } # everything that the global policy allows

# Rejects access rules with a mistake that can give more access than you meant: see docs/access.md. false is unsafe.
#strictAccess: true

# How long a browser stays signed in to the catalog or the console.
sessionLifetime: 12h

# The admin API, which has its own listener: see docs/admin-api.md. "admin: off" disables it.
admin:
  # Where it listens, with the certificate of listen.tls. Default: 127.0.0.1 and 8444 (a free port if listen.port is 0).
  # With listen.tls: off, the host must be a loopback address.
  #listen: { host: 0.0.0.0, port: 9444 }
  # Or a Unix socket for this user only, in a directory that no one else can write to. A missing directory is created.
  #listen: { socket: /run/terramirror/admin.sock }
  # The main bearer token, with full access. Default: the variable TERRAMIRROR_ADMIN_TOKEN, or a token created
  # at the first start in stateDir/admin-token.
  #token: ${file:./admin-token}
  # Named operators with the role metrics, read, write, publish or warm. Default: none.
  #tokens:
    # `terramirror token alice --role write --expires 2027-06-30` prints a token and a line like this one.
    #alice: { sha256: 9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c9f2c, role: write, expires: 2027-06-30 }
    # The role publish can only publish, and only these providers and modules.
    #release-job: { sha256: 7b1e7b1e7b1e7b1e7b1e7b1e7b1e7b1e7b1e7b1e7b1e7b1e7b1e7b1e7b1e7b1e, role: publish, addresses: [tf.acme.example/team/*] }
    # The role warm can only warm, and use these pin sets. Its warms obey the policy.
    #payments-ci: { sha256: 4c8d4c8d4c8d4c8d4c8d4c8d4c8d4c8d4c8d4c8d4c8d4c8d4c8d4c8d4c8d4c8d, role: warm, pins: [payments-*], policy: payments }

# Fetches new versions of the providers and modules in use before clients request them. Off without this section.
#prefetch:
  #usedWithin: 30d # watch items that were downloaded within this time
  #every: 1h # the interval between checks
  #maxPercent: 10 # the share of archives.maxSize for items that no client has used yet

# Rehashes cached archives in the background, and refetches damaged or missing ones. `terramirror verify` does it now.
verify:
  every: 7d # or off
  rate: 50MB # the maximum to read per second

# What the console records.
history:
  callers: true # who fetched each version, and whose requests were rejected

# The pages for browsers.
page:
  catalog: public # without auth, list only items from the two public registries; all: private names too

# How clients install the command from this mirror.
installer:
  enabled: true # serve /install.sh and its files to anyone, without credentials

# Optional metrics.
metrics:
  perProvider: false # true: also count requests and bytes for up to 200 providers in use; the rest count as "other"

# Logging.
log:
  level: info # trace, debug, info, warn, error or silent
  format: auto # json, text, or auto: text on a terminal, otherwise json
