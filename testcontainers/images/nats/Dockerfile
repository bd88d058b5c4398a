# Replaces the official image `nats` when no registry is reachable: same entrypoint, same arguments.
# The build context holds `nats-server`, linked statically.
FROM scratch
COPY nats-server /nats-server
EXPOSE 4222 8222
ENTRYPOINT ["/nats-server"]
CMD ["--jetstream"]
