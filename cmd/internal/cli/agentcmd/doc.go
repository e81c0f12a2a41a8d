// Package agentcmd implements the agent command, which serves keys to SSH, PKCS#11 clients and Kubernetes.
package agentcmd
