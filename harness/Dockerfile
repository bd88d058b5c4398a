# The image of the program. From the root of a clone:
#   docker build -f harness/Dockerfile -t queuebench .

# Debian with OpenSSL and CA certificates, for brokers behind TLS.
ARG BASE=buildpack-deps:bookworm-curl
ARG RUST=rust:1.95.0-bookworm

FROM ${BASE} AS runtime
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
