apiVersion: v1
kind: Service
metadata:
  name: {{ include "oxetcd.name" . }}-peers
  labels:
    {{- include "oxetcd.labels" . | nindent 4 }}
spec:
  clusterIP: None
  # Members must find each other, and themselves, before they are ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "oxetcd.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
    - {name: peer, port: 2380, targetPort: peer}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "oxetcd.name" . }}
  labels:
    {{- include "oxetcd.labels" . | nindent 4 }}
spec:
  selector:
    {{- include "oxetcd.selector" . | nindent 4 }}
  ports:
    - {name: client, port: 2379, targetPort: client}
