# Replaces the official etcd image when no registry is reachable: the program has the same path.
# The build context holds `etcd`, linked statically.
FROM scratch
COPY etcd /usr/local/bin/etcd
EXPOSE 2379 2380
CMD ["/usr/local/bin/etcd"]
