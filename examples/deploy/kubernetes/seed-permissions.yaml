# Only a `k8s://` seed needs this file. It lets pods with `serviceAccountName: shop` list the pods of their namespace.
# To list the pods of another namespace, create the Role and the RoleBinding there, and give the subject a `namespace`.
apiVersion: v1
kind: ServiceAccount
metadata: { name: shop }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: { name: shoal-seeds }
rules:
  - { apiGroups: [''], resources: [pods], verbs: [list] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: { name: shoal-seeds }
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: shoal-seeds }
subjects:
  - { kind: ServiceAccount, name: shop }
