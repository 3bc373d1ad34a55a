# After scripts/release.sh: docker build -f deploy/Dockerfile -t flotilla artifacts/release
FROM docker.io/library/debian:12-slim
# curl is for health checks, and for reading a pod's zone from Kubernetes.
RUN apt-get update && apt-get install -y --no-install-recommends libssl3 ca-certificates curl && rm -rf /var/lib/apt/lists/*
RUN useradd --uid 1654 --user-group --home-dir /var/lib/flotilla flotilla && install -d -o 1654 -g 1654 -m 0700 /var/lib/flotilla
ARG TARGETARCH
ADD flotilla-*-linux-${TARGETARCH:-amd64}.tar.gz /opt/
USER 1654
ENV PATH=/opt/flotilla/bin:$PATH FLOTILLA_DATA_DIR=/var/lib/flotilla
VOLUME /var/lib/flotilla
# For FLOTILLA_HTTP, FLOTILLA_RPC, FLOTILLA_RESP and FLOTILLA_RESP_SENTINEL.
EXPOSE 8001 50051 6379 26379
ENTRYPOINT ["flotilla"]
CMD ["node"]
