# The least rights for `--on kubernetes`, in the namespace of the Job.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: queuebench
rules:
  - { apiGroups: [batch], resources: [jobs], verbs: [create, delete] }
  - { apiGroups: [""], resources: [pods], verbs: [get, list] }
  - { apiGroups: [""], resources: [pods/exec], verbs: [create, get] }
  # Optional: tells why a quota or a policy refused the pods.
  - { apiGroups: [""], resources: [events], verbs: [list] }
