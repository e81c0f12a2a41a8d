# A node, the command line, or the issuer for cert-manager, in a container. After `make package`:
#
#   docker build -t chancery -f scripts/packaging/Dockerfile dist
#   docker run -v chancery:/var/lib/chancery -v ./chancery.toml:/etc/chancery/chancery.toml -p 7600-7603:7600-7603 -p 7603:7603/udp chancery
#
# `make package` builds the same without Docker. An HSM's module and its device or
# socket are mounted; SoftHSM is not in the image.
ARG BASE=docker.io/library/debian:bookworm-slim
FROM ${BASE}

# Identity providers and AWS KMS need the public root certificates. The base image of
# `make package` has them already, so that build needs no network.
RUN [ -f /etc/ssl/certs/ca-certificates.crt ] \
 || { apt-get update && apt-get install -y --no-install-recommends adduser ca-certificates && rm -rf /var/lib/apt/lists/*; }

# The IDs are fixed because volumes, the Helm chart and the Compose file depend on them.
RUN --mount=type=bind,target=/package addgroup --system --gid 101 chancery \
 && adduser --system --uid 100 --gid 101 --home /var/lib/chancery --no-create-home chancery \
 && dpkg --install /package/chancery_*_"$(dpkg --print-architecture)".deb \
 && tar -xzf /package/chancery_*_issuer_"$(dpkg --print-architecture)".tar.gz -C / \
 && install -d -m 0700 -o chancery -g chancery /var/backups/chancery \
 && rm -rf /var/log/* /var/cache/* /var/lib/dpkg/*-old /etc/*-

USER 100:101
WORKDIR /var/lib/chancery
VOLUME /var/lib/chancery
# API, verifiers, other nodes, gossip
EXPOSE 7600 7601 7602 7603 7603/udp
ENTRYPOINT ["chancery"]
CMD ["server"]
