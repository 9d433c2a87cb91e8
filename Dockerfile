# The image contains only the static binary, the CA certificates and their licenses. It has no shell and runs as an
# unprivileged user. See docs/operations/docker.md.
FROM golang:1.27.5-bookworm AS go

# The shops share this build context. Leaving them out means that editing a shop does not compile klatch again.
FROM go AS source
COPY . /src
RUN rm -rf /src/clients /src/examples

FROM go AS build
WORKDIR /src
COPY go.mod go.sum ./
RUN go mod download
COPY --from=source /src .
# Replaces the version that the source states.
ARG VERSION=
# Releases use PGO=cmd/klatch/release.pgo. Profile-guided optimization adds minutes to the build.
ARG PGO=off
RUN CGO_ENABLED=0 go build -trimpath -buildvcs=false -gcflags=all=-dwarf=false -pgo="$PGO" \
      -ldflags "-s -w ${VERSION:+-X main.release=$VERSION}" -o /out/klatch ./cmd/klatch \
 && mkdir /out/empty /out/doc \
 && cp LICENSE /out/doc/copyright \
 && bash deploy/package/licenses.sh ./cmd/klatch > /out/doc/libraries

FROM scratch
COPY --from=build /etc/ssl/certs/ca-certificates.crt /etc/ssl/certs/ca-certificates.crt
COPY --from=build /usr/share/doc/ca-certificates/copyright /usr/share/doc/ca-certificates/copyright
COPY --from=build /out/klatch /klatch
COPY --from=build /out/doc /usr/share/doc/klatch
# A new volume inherits the ownership of its mount point.
COPY --from=build --chown=65532:65532 /out/empty /var/lib/klatch
COPY --from=build --chown=65532:65532 /out/empty /run/secrets
COPY --from=build --chown=65532:65532 /out/empty /run/klatch
COPY --from=build --chown=65532:65532 /out/empty /run/certs
COPY --from=build --chown=65532:65532 /out/empty /var/lib/klatch-ca
USER 65532:65532
WORKDIR /var/lib/klatch
# 7070 API, 7071 admin API, 7946 gossip (TCP and UDP), 8080 caching proxy (if enabled)
EXPOSE 7070 7071 7946 7946/udp 8080
STOPSIGNAL SIGTERM
# The same readiness check that load balancers use. A node is unhealthy while draining and until it reaches its store.
HEALTHCHECK --interval=5s --timeout=3s --start-period=5m --retries=3 CMD ["/klatch", "health"]
ENTRYPOINT ["/klatch"]
CMD ["serve"]
