# The Orlop server; see docs/operating/install.md.
#
# The native listener needs glibc 2.38, which Debian 12 lacks.
ARG BASE_IMAGE=docker.io/library/node:24-trixie-slim

# Only this stage runs commands, and it runs on the builder's own CPU. Building for another
# architecture therefore needs no emulator.
FROM --platform=$BUILDPLATFORM $BASE_IMAGE AS build
WORKDIR /src
COPY package.json package-lock.json ./
RUN --mount=type=cache,target=/root/.npm npm ci --ignore-scripts --no-audit --no-fund
COPY . .
RUN npm run build
ARG TARGETARCH
# A mirror of the release of uWebSockets.js, or none. By default it comes from GitHub.
ARG UWS_URL
RUN --mount=type=cache,target=/root/.npm \
    cpu=$(echo "$TARGETARCH" | sed s/amd64/x64/) \
    && tarball=$(node scripts/packServer.mjs --cpu "$cpu" --node "$(node --version)" \
         ${UWS_URL:+--uws "$UWS_URL"}) \
    && mkdir -p /out/opt/orlop /out/bin /out/data /out/cache \
    && tar -xzf "$tarball" -C /out/opt/orlop --strip-components=1 --no-same-owner \
    && install -m 755 deploy/image/healthcheck.mjs /out/opt/orlop/ \
    && chmod -R a+rX /out \
    && ln -s /opt/orlop/dist/src/main.js /out/bin/orlop \
    && ln -s /opt/orlop/healthcheck.mjs /out/bin/orlop-healthcheck

FROM $BASE_IMAGE
COPY --from=build /out/opt/orlop /opt/orlop
COPY --from=build /out/bin /usr/local/bin
COPY --from=build --chown=10001:10001 /out/data /var/lib/orlop
COPY --from=build --chown=10001:10001 /out/cache /var/cache/orlop

# The release workflow adds the version, revision and source.
LABEL org.opencontainers.image.title="Orlop" \
      org.opencontainers.image.description="A multi-threaded distributed cache for Node.js" \
      org.opencontainers.image.licenses="Apache-2.0"

# On this address a node refuses to start without credentials, and without TLS or allow-plaintext.
ENV NODE_ENV=production ORLOP_HOST=0.0.0.0
# Shortens restarts and commands in the container. Node does without it if it is read-only.
ENV NODE_COMPILE_CACHE=/var/cache/orlop
# Numeric, so that Kubernetes can verify runAsNonRoot.
USER 10001:10001
WORKDIR /var/lib/orlop
EXPOSE 7700/tcp 7701/udp
HEALTHCHECK --interval=10s --timeout=10s --start-period=60s CMD ["orlop-healthcheck"]
# The node handles signals itself, also as process 1, so it needs no init process.
ENTRYPOINT ["orlop"]
CMD ["serve"]
