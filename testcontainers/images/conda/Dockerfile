# Replaces the official images of PostgreSQL, RabbitMQ and Redis; see ../build-local.sh.
FROM queuebench/java:17
COPY servers /opt/servers
ENV PATH=/opt/servers/bin:/usr/sbin:/usr/bin:/sbin:/bin LANG=C.UTF-8
