//go:build !unix

package kubesigner

// checkOwner does nothing on systems where files have no numeric owner. kube-apiserver does not run there.
func checkOwner(string) error { return nil }
