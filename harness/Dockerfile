# The image of the program. From the root of a clone:
#   docker build -f harness/Dockerfile -t queuebench .

# Debian with OpenSSL and CA certificates, for brokers behind TLS.
ARG BASE=buildpack-deps:bookworm-curl
ARG RUST=rust:1.100.1-bookworm
ARG KUBECTL=registry.k8s.io/kubectl:v1.34.1

FROM ${KUBECTL} AS kubectl

FROM ${BASE} AS runtime
# With ssh and kubectl, the image can be the runner of `--on`.
RUN apt-get update && apt-get install -y --no-install-recommends openssh-client && rm -rf /var/lib/apt/lists/*
COPY --from=kubectl /bin/kubectl /usr/local/bin/
# ssh needs a user with a name and a home.
RUN useradd --uid 65532 --create-home queuebench
USER 65532
WORKDIR /home/queuebench
ENTRYPOINT ["queuebench"]
CMD ["--help"]

FROM ${RUST} AS build
COPY . /src
RUN cargo install --locked --path /src/harness --features kafka-tls --root /built

FROM runtime
COPY --from=build /built/bin/queuebench /usr/local/bin/
