//go:build extended && clients && linux && !clientonly

package main

import (
	"strings"
	"testing"
)

// publishingSteps returns the commands of the named subsections of publishingSection.
func publishingSteps(t *testing.T, headings ...string) []step {
	t.Helper()
	page := readPage(t, "../../docs/guides/"+verifiersPage)
	var all []step
	for _, heading := range headings {
		before, section, _ := strings.Cut(page, "### "+heading+"\n")
		section, _, _ = strings.Cut(section, "\n##")
		steps, err := parseSteps(strings.Repeat("\n", strings.Count(before, "\n")+1) + section) // keeps the line numbers
		if err != nil || len(steps) == 0 {
			t.Fatalf("section %q has no commands: %v", heading, err)
		}
		all = append(all, steps...)
	}
	return all
}

func runPublishing(t *testing.T, steps []step, cluster []string) {
	setup := step{hidden: true, command: `. "$TESTDATA/publishing.sh"`}
	runPage(t, verifiersPage, append([]step{setup}, steps...), cluster)
}

func TestToolsPublishToS3(t *testing.T) {
	requireLoopbackOnly(t, "clients-tools")
	steps := []step{{hidden: true, command: `PATH=${S3_TOOLS:?run make clients-tools}/bin:$PATH
unset AWS_CA_BUNDLE
mkdir -p buckets/pki
rclone serve s3 --addr 127.0.0.1:9000 --auth-key test-key-id,test-secret buckets &
export RCLONE_CONFIG=$PWD/rclone.conf
rclone config create s3 s3 provider=Rclone endpoint=http://127.0.0.1:9000 access_key_id=test-key-id secret_access_key=test-secret
eventually rclone lsd s3:
download() { rclone cat "s3:pki/$1" | grep .; }`}}
	steps = append(steps, publishingSteps(t, "Register the publisher", "Upload to S3", "Run the publisher's agents")...)
	runPublishing(t, steps, startCluster(t))
}

func TestKubernetesPublishToConfigMap(t *testing.T) {
	k := newKubernetes(t)
	k.start()
	steps := []step{{hidden: true, command: `PATH=${KUBECTL_TOOLS:?run make clients-kubernetes}/bin:$PATH
export KUBECONFIG=$PWD/kubeconfig KUBECACHEDIR=$PWD/kubecache
kubectl config set-cluster test --server https://127.0.0.1:6443 --certificate-authority "$KUBE_DIR/kube-certs/apiserver.crt"
kubectl config set-credentials test --token "$KUBE_ADMIN_TOKEN"
kubectl config set-context test --cluster test --user test
kubectl config use-context test
download() { kubectl get configmap pki -o json | jq -r --arg file "$1" '.data[$file] // empty' | grep .; }`}}
	steps = append(steps, publishingSteps(t, "Register the publisher", "Upload to a ConfigMap")...)
	// From here on, kubectl has only the permissions that the guide grants.
	steps = append(steps, step{hidden: true, command: `kubectl config set-credentials test --token "$(kubectl create token mirror)"`})
	steps = append(steps, publishingSteps(t, "Run the publisher's agents")...)
	runPublishing(t, steps, append(k.env, "KUBE_DIR="+k.dir))
}
