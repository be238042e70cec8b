# See docs/install.md. A release uses the newest base image with this tag, and records its digest in the provenance.
ARG BASE=node:24-trixie-slim

FROM ${BASE} AS build
WORKDIR /src
COPY package.json package-lock.json ./
RUN npm ci --ignore-scripts --no-fund --no-audit
COPY LICENSE README.md CHANGELOG.md CONTRIBUTING.md SECURITY.md config.example.yaml ./
COPY deploy ./deploy
COPY docs ./docs
COPY packaging ./packaging
COPY src ./src
# Shown by `terramirror --version`.
ARG REVISION
# Bundles all dependencies, so the final image installs no npm package.
# COPY keeps the modes of the clone, which may be private, and Docker's legacy builder has no COPY --chmod.
RUN node packaging/application.ts /app \
 && chmod -R u=rwX,go=rX /app packaging/files/image-config.yaml

FROM ${BASE}
# git, openssh-client: for modules from git. ca-certificates: the public roots that clients get together with our own.
# tini: reaps orphaned processes, such as the helpers of a killed git.
# /usr/local/bin/terramirror: for `docker exec` and CI jobs. Not a shell script, because sh drops some variables.
RUN apt-get update \
 && apt-get install --yes --no-install-recommends ca-certificates git openssh-client tini \
 && rm -rf /var/lib/apt/lists/* \
 && echo 'terramirror:x:65532:0:Terramirror:/data:/usr/sbin/nologin' >> /etc/passwd \
 && echo '#!/usr/bin/env -S node --max-semi-space-size=2' > /usr/local/bin/terramirror \
 && echo 'import("/app/dist/terramirror.js")' >> /usr/local/bin/terramirror \
 && chmod 0755 /usr/local/bin/terramirror \
 && install --directory --owner=65532 --group=0 --mode=0775 /data
COPY --from=build /src/packaging/files/image-config.yaml /etc/terramirror/config.yaml
# Applies if a directory without a config.yaml is mounted at /etc/terramirror.
COPY --from=build /src/packaging/files/image-config.yaml /etc/terramirror-defaults.yaml
COPY --from=build /app /app

ARG VERSION=0.0.0
ARG REVISION=unknown
LABEL org.opencontainers.image.title="Terramirror" \
      org.opencontainers.image.description="A caching pull-through mirror for Terraform and OpenTofu" \
      org.opencontainers.image.licenses="Apache-2.0" \
      org.opencontainers.image.version="${VERSION}" \
      org.opencontainers.image.revision="${REVISION}"
# Without the limit, each new thread leaves memory behind in another arena of glibc.
ENV NODE_ENV=production MALLOC_ARENA_MAX=2
# Any other user works too, if its group is 0: that group can write to the data directory.
USER 65532:0
WORKDIR /etc/terramirror
VOLUME ["/data"]
EXPOSE 8443
STOPSIGNAL SIGTERM
# The start period includes the 45 seconds that the lock of a killed container takes to expire.
HEALTHCHECK --interval=30s --timeout=5s --start-period=60s --retries=3 \
  CMD ["node", "/app/dist/terramirror.js", "healthcheck"]
ENTRYPOINT ["tini", "-s", "--", "node", "--max-semi-space-size=2", "/app/dist/terramirror.js"]
CMD ["serve"]
