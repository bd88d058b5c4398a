# Replaces the official image `apache/kafka` when no registry is reachable: the same scripts at the same
# paths, with the same variables. The build context holds `libs` (Kafka's jars) and `bin`.
FROM queuebench/java:17
COPY libs /opt/kafka/libs
COPY bin /opt/kafka/bin
EXPOSE 9092
