# Any of the programs:  docker build -f system/deploy/Dockerfile --build-arg PROGRAM=processor .
# The key-value store: docker build -f system/deploy/Dockerfile --target kv .
FROM rust:1.100-bookworm AS source
RUN apt-get update && apt-get install -y --no-install-recommends cmake && rm -rf /var/lib/apt/lists/*
WORKDIR /src
COPY . .

FROM source AS build-kv
RUN cargo build --release --locked -p queuebench-system --no-default-features --features kv \
        --bin kvnode --bin kvctl \
    && mkdir /programs && cp target/release/kvnode target/release/kvctl /programs/

FROM debian:bookworm-slim AS kv
RUN useradd --system --uid 10001 kv && mkdir /data && chown kv /data
COPY --from=build-kv /programs/ /usr/local/bin/
USER 10001
VOLUME /data
# Nothing reaches the loopback interface of a container.
ENV KV_ADDR=:8081
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/kvnode"]

FROM source AS build
ARG PROGRAM
RUN cargo build --release --locked -p queuebench-system --bin "$PROGRAM" \
    && cp "target/release/$PROGRAM" /program

FROM debian:bookworm-slim
# CA certificates, to verify brokers and collectors.
RUN apt-get update && apt-get install -y --no-install-recommends ca-certificates && rm -rf /var/lib/apt/lists/*
RUN useradd --system --uid 10001 pipeline && install -d -o 10001 /data
COPY --from=build /program /usr/local/bin/program
USER 10001
# Nothing reaches the loopback interface of a container.
ENV BIND_HOST=:: GRPC_ADDR=[::]:50052
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/program"]
