#!/usr/bin/env bash
# Runs Vitest with a real Kubernetes control plane, in new network, mount and process namespaces. They are offline, and
# every process, file and firewall rule of the cluster disappears with the run.
set -euo pipefail
cd "$(dirname "$0")/../../.."

skip() {
  echo "SKIPPED: $1; the gateway is not tested in a cluster" >&2
  exit 0
}
# In CI, only a missing permission is a reason to skip.
missing() {
  case ${CI:-} in '' | 0 | false) skip "$1" ;; esac
  echo "$1. With CI set, tests fail instead of being skipped." >&2
  exit 1
}
tools=$PWD/build/cluster
export PATH=$tools/bin:$PATH:/usr/sbin
isolated=(unshare --net --pid --fork --kill-child --mount-proc)

data=$(node test/shared-data.ts gateway/data)
[ -n "$data" ] || skip "the Gateway API manifests are missing"
for program in ip nft kubectl terraform; do command -v $program >/dev/null || missing "$program is missing"; done
"${isolated[@]}" nft add table probe 2>/dev/null || skip "namespaces with nftables are not permitted (they need root)"
if [ ! -e "$tools/bin" ]; then
  command -v micromamba >/dev/null || missing "there is no micromamba to install Kubernetes"
  micromamba create --yes --quiet --prefix "$tools" --channel conda-forge --override-channels \
    kubernetes-server==1.34.3 etcd==3.4.16 traefik==3.7.1 >/dev/null || missing "Kubernetes could not be installed"
fi

exec "${isolated[@]}" bash -euc '
  ip link set lo up
  ip address add 10.244.0.1/32 dev lo
  ip route add local 10.244.0.0/16 dev lo src 10.244.0.1 # Pods
  ip route add 10.96.0.0/16 dev lo src 10.244.0.1        # Services
  mount -t tmpfs cluster /run
  echo "127.0.0.1 localhost" >/run/hosts
  mount --bind /run/hosts /etc/hosts
  ISOLATED_CLUSTER=1 TMPDIR=/run vitest run --config test/gateway/cluster/vitest.config.ts "$@"
  exit' bash "$@"
