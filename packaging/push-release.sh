#!/usr/bin/env bash
# Pushes the image and the chart from build/release, and prints the image's name and digest as NAME=VALUE lines.
# Needs skopeo and helm, logged in to the registry, but no npm package: it runs with the rights to publish.
set -euo pipefail
if [ $# -ne 2 ]; then
  echo 'usage: npm run release:push -- TAG REGISTRY/REPOSITORY' >&2
  exit 2
fi
cd "$(dirname "$0")/../build/release"
version=${1#v}
# Registries accept only lower case, and GitHub's names may have capitals.
image=${2,,}
archive=oci-archive:terramirror-$version-image.tar

sha256sum --check --quiet SHA256SUMS >&2
digest=$(skopeo inspect --raw "$archive" | sha256sum)
skopeo copy --all --preserve-digests "$archive" "docker://$image:$version" >&2
helm push "terramirror-$version-chart.tgz" "oci://$image/charts" >&2
printf 'image=%s\ndigest=sha256:%s\n' "$image" "${digest%% *}"
