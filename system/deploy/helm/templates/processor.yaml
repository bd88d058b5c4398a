{{- $queue := .Values.queue -}}
{{- $_ := required "set queue.type to nats, kafka or composite, or to memory if a lost pod may lose the messages that it accepted" $queue.type -}}
{{- $env := list
  (dict "name" "PROCESSOR_PORT" "value" .Values.processor.port)
  (dict "name" "PROCESSOR_WORKERS" "value" .Values.processor.workers)
  (dict "name" "QUEUE_TYPE" "value" $queue.type)
  (dict "name" "QUEUE_SIZE" "value" $queue.size) -}}
{{- if or (eq $queue.type "nats") (eq $queue.type "composite") -}}
{{- $url := dict "value" $queue.natsUrl -}}
{{- with $queue.natsUrlSecret -}}{{- if .name -}}
{{- $url = dict "valueFrom" (dict "secretKeyRef" (dict "name" .name "key" .key)) -}}
{{- end -}}{{- end -}}
{{- $env = append $env (merge (dict "name" "NATS_URL") $url) -}}
{{- end -}}
{{- if or (eq $queue.type "kafka") (eq $queue.type "composite") -}}
{{- $env = concat $env (list
  (dict "name" "KAFKA_BROKERS" "value" $queue.kafkaBrokers)
  (dict "name" "KAFKA_TOPIC" "value" $queue.kafkaTopic)
  (dict "name" "KAFKA_CONSUMER_GROUP" "value" $queue.kafkaConsumerGroup)
  (dict "name" "KAFKA_PARTITIONS" "value" $queue.kafkaPartitions)) -}}
{{- with $queue.kafkaLoginSecret -}}{{- if .name -}}
{{- $env = concat $env (list
  (dict "name" "KAFKA_SASL_USERNAME" "valueFrom" (dict "secretKeyRef" (dict "name" .name "key" .usernameKey)))
  (dict "name" "KAFKA_SASL_PASSWORD" "valueFrom" (dict "secretKeyRef" (dict "name" .name "key" .passwordKey)))) -}}
{{- end -}}{{- end -}}
{{- end -}}
{{- if eq $queue.type "composite" -}}
{{- $env = concat $env (list
  (dict "name" "COMPOSITE_PROVIDERS" "value" $queue.compositeProviders)
  (dict "name" "COMPOSITE_STRATEGY" "value" $queue.compositeStrategy)) -}}
{{- end -}}
{{- include "pipeline.service" (dict "root" . "name" "processor" "config" .Values.processor "ports" (dict "http" .Values.processor.port) "probePort" "http" "headless" true "env" $env) }}
