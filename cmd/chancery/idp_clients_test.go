//go:build extended && clients && linux && !clientonly

package main

import "testing"

// TestKubernetesServiceAccountToken has the nodes fetch the API server's keys themselves.
func TestKubernetesServiceAccountToken(t *testing.T) {
	k := newKubernetes(t)
	k.start()
	k.run(`admin="Authorization: Bearer $KUBE_ADMIN_TOKEN"
kube /apis/rbac.authorization.k8s.io/v1/clusterrolebindings -H "$admin" -d '{"metadata":{"name":"public-keys"},
  "roleRef":{"kind":"ClusterRole","name":"system:service-account-issuer-discovery"},"subjects":[{"kind":"Group","name":"system:unauthenticated"}]}'
curl -sSf --noproxy '*' --retry 30 --retry-delay 1 --retry-all-errors --cacert kube-certs/apiserver.crt https://127.0.0.1:6443/openid/v1/jwks
for name in web other; do
  kube /api/v1/namespaces/default/serviceaccounts -H "$admin" -d '{"metadata":{"name":"'$name'"}}'
  kube /api/v1/namespaces/default/serviceaccounts/$name/token -H "$admin" -d '{"spec":{"audiences":["chancery"]}}' | jq -er .status.token > $name.jwt
done

chancery key create builds --purpose artifact --owner ci@example.com --reason test
chancery idp add k8s --issuer ` + kubeIssuer + ` --audience chancery --ca kube-certs/apiserver.crt --jwks https://127.0.0.1:6443/openid/v1/jwks
chancery principal add web.default --role signer:builds --jwt 'k8s kubernetes.io.namespace=default kubernetes.io.serviceaccount.name=web*'
echo hello > message
chancery sign builds --token-file web.jwt --in message --out message.sig
chancery verify builds --in message --sig message.sig
if chancery sign builds --token-file other.jwt --in message 2> error; then exit 1; fi
grep 'no principal has the claims' error`)

	// The API server extends a pod's default token, of 3607 seconds, to a year.
	k.run(`admin="Authorization: Bearer $KUBE_ADMIN_TOKEN"
tries=0
until kube /api/v1/namespaces/default/pods -H "$admin" -d '{"metadata":{"name":"web"},
  "spec":{"serviceAccountName":"web","containers":[{"name":"web","image":"web"}]}}'; do test $((tries += 1)) -lt 20; sleep 1; done
kube /api/v1/namespaces/default/serviceaccounts/web/token -H "$admin" \
  -d '{"spec":{"expirationSeconds":3607,"boundObjectRef":{"apiVersion":"v1","kind":"Pod","name":"web"}}}' | jq -er .status.token > pod.jwt
jq -Re 'split(".")[1] | gsub("-"; "+") | gsub("_"; "/") | @base64d | fromjson | .exp - .iat > 86400' pod.jwt

openssl pkey -in kube-sa.key -pubout -out kube-sa.pub
chancery idp add k8s --replace --issuer ` + kubeIssuer + ` --audience ` + kubeIssuer + ` --jwks kube-sa.pub
chancery auth whoami --token-file pod.jwt -o json | tee whoami.json
jq -e '.principal == "web.default" and (.expires_at | sub("\\.[0-9]+"; "") | fromdate) - now < 3700' whoami.json`)
}
