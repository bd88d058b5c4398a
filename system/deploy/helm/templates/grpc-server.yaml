{{- if .Values.grpc.enabled -}}
{{- $grpc := .Values.grpc -}}
{{- $ports := dict "grpc" $grpc.port "http" $grpc.httpPort -}}
{{- $env := list
  (dict "name" "GRPC_ADDR" "value" (printf "[::]:%v" $grpc.port))
  (dict "name" "GRPC_HTTP_PORT" "value" $grpc.httpPort)
  (dict "name" "PROCESSOR_URL" "value" (printf "http://%s:%v" (include "pipeline.name" (dict "root" . "name" "processor")) .Values.processor.port)) -}}
{{- if .Values.gateway.tlsSecret -}}
{{- $ports = dict "grpc" $grpc.port "grpcs" $grpc.tlsPort "http" $grpc.httpPort -}}
{{- $env = append $env (dict "name" "GRPC_TLS_PORT" "value" $grpc.tlsPort) -}}
{{- end -}}
{{- $env = concat $env (include "pipeline.access" . | fromJsonArray) -}}
{{- include "pipeline.service" (dict "root" . "name" "grpc-server" "config" $grpc "ports" $ports "probePort" "http" "env" $env "tls" .Values.gateway.tlsSecret "token" .Values.gateway.bearerTokenSecret.name) }}
{{- end }}
