#!/usr/bin/env bash
# The steps of TestKubernetesExternalSigner, which starts Chancery and etcd.
set -euo pipefail

admin="Authorization: Bearer ${KUBE_ADMIN_TOKEN}"
dir=$(mktemp -d) # the test's directory is too long for a socket
apiserver='' agent='' consumer=''

stop() {
  [[ -n $1 ]] || return 0
  kill -9 "$1" || true
  wait "$1" || true
} 2>/dev/null

finish() {
  local status=$?
  stop "${apiserver}"
  stop "${agent}"
  stop "${consumer}"
  rm -r "${dir}"
  ((status == 0)) || tail -n 15 agent.log consumer.log apiserver.log
}
trap finish EXIT

# eventually COMMAND... repeats a command until it succeeds.
eventually() {
  local deadline=$((SECONDS + 180))
  until "$@" >attempt.log 2>&1; do
    if ((SECONDS > deadline)); then
      cat attempt.log
      echo "timed out: $*"
      return 1
    fi
    sleep 0.5
  done
}

start_apiserver() {
  stop "${apiserver}"
  "${KUBE_APISERVER}" --etcd-servers=http://127.0.0.1:2379 --bind-address=127.0.0.1 --advertise-address=127.0.0.1 \
    --endpoint-reconciler-type=none --cert-dir=kube-certs --token-auth-file=kube-tokens.csv --authorization-mode=RBAC \
    --service-cluster-ip-range=10.96.0.0/24 --service-account-issuer="${ISSUER}" "$@" >apiserver.log 2>&1 &
  apiserver=$!
  eventually kube /readyz -H "${admin}"
}

# start_agent kills the previous agent, which leaves its socket behind.
start_agent() {
  stop "${agent}"
  : >agent.log
  chancery agent --token-file agent.token --kubernetes sa --trust jwks.json --foreground --dir "${dir}" "$@" >>agent.log 2>&1 &
  agent=$!
  eventually grep 'Agent pid' agent.log
}

request_token() {
  kube /api/v1/namespaces/default/serviceaccounts/web/token -H "${admin}" -d "{\"spec\":{${1:-}}}" >response.json
}

# create_token FILE [FIELDS]
create_token() {
  request_token "${2:-}" && jq -er .status.token response.json >"$1"
}

# token_fails TEXT [FIELDS]
token_fails() {
  request_token "${2:-}" || true
  jq -r .message response.json | tee message
  grep -qF "$1" message
}

# review FILE [AUDIENCE]
review() {
  jq -n --arg token "$(<"$1")" --arg audience "${2:-${ISSUER}}" '{spec: {$token, audiences: [$audience]}}' |
    kube /apis/authentication.k8s.io/v1/tokenreviews -H "${admin}" -d @-
}
accepted() { review "$@" | jq -e .status.authenticated; }
rejected() { review "$@" | jq -e '.status.error and (.status.authenticated | not)'; }

has_lifetime() {
  jq -Re --argjson want "$2" 'split(".")[1] | gsub("-"; "+") | gsub("_"; "/") | @base64d | fromjson | .exp - .iat == $want' "$1"
}

echo '# Kubernetes signs with its own key.'
openssl pkey -in kube-sa.key -pubout -out sa.pub
start_apiserver --service-account-key-file=sa.pub --service-account-signing-key-file=kube-sa.key
eventually kube /api/v1/namespaces/default/serviceaccounts -H "${admin}" -d '{"metadata":{"name":"web"}}'
eventually create_token old.jwt

echo '# The move keeps existing tokens valid.'
jq -n --arg issuer "${ISSUER}" '{max_ttl: "24h", verify_window: "25h", lead: "2s", jwks_max_age: "1s", $issuer}' >policy.json
chancery key create sa --purpose token --policy policy.json --owner ops@example.com --reason test
chancery principal add apiserver --role signer:sa
chancery token create apiserver --ttl 1d --out agent.token
chancery consumer register k8s --key sa --expect 1 --owner ops@example.com --out enrolment
chancery consumer enrol k8s --enrolment enrolment --out consumer.token
openssl pkey -pubin -in sa.pub -outform der | openssl sha256 -binary | openssl base64 | tr '+/' '-_' | tr -d = >other-kids
echo none >>other-kids
cat >loaded.sh <<'END'
kids() { jq -r '.keys[].kid' | grep -vxFf other-kids | sort; }
until [ "$(kube /openid/v1/jwks -H "Authorization: Bearer test-admin-token" | kids)" = "$(kids <"$CHANCERY_JWKS")" ]; do sleep 1; done
sleep 11 # kube-apiserver caches an accepted token for 10 s
END
chancery consumer run k8s --token-file consumer.token --instance cp-1 --out jwks.json --exec 'timeout 100 sh loaded.sh' --exec-timeout 2m >consumer.log 2>&1 &
consumer=$!
eventually test -s jwks.json
start_agent --trust sa.pub
start_apiserver --service-account-signing-endpoint="${dir}/kubernetes"
accepted old.jwt
eventually create_token v1.jwt
accepted v1.jwt
chancery jwt verify --key sa "$(<v1.jwt)"

echo '# The claims are signed unchanged, and max_ttl limits the lifetime.'
create_token escaped.jwt '"audiences":["https://a.test/?b&c"]'
accepted escaped.jwt 'https://a.test/?b&c'
create_token long.jwt '"expirationSeconds":31536000'
has_lifetime long.jwt 86400

echo '# Both programs start with an API token that the cluster rejects, and it is replaced while they run.'
grep "credential expires at .* chancery token create apiserver --ttl 365d --out FILE, and move FILE to agent.token" agent.log
chancery token revoke "$(chancery auth whoami --token-file agent.token -o json | jq -r .token_id)"
token_fails 'chancery token create apiserver'
start_agent --trust sa.pub
grep "refuses the agent's credential.* chancery token create apiserver --ttl 365d --out FILE" agent.log
start_apiserver --service-account-signing-endpoint="${dir}/kubernetes"
accepted v1.jwt
token_fails 'chancery token create apiserver'
chancery token create apiserver --out new.token
mv new.token agent.token
create_token renewed.jwt

echo '# A lower max_ttl is explained, and applies after the next start of kube-apiserver.'
echo '{"max_ttl": "12h"}' >shorter.json
chancery key policy set sa --policy shorter.json
token_fails 'restart kube-apiserver' '"expirationSeconds":86400'
start_agent --trust sa.pub
eventually grep 'max_ttl has changed' agent.log

echo '# A rotation needs no restart, even with a node down.'
chancery key rotate sa --wait active --timeout 5m
chancery dev kill 1 --dir "${DEV}"
eventually create_token v2.jwt
accepted v2.jwt
accepted v1.jwt

echo '# Both programs start while no node responds.'
CHANCERY_CONFIG_DIR=${PWD}/no-known-nodes start_agent --trust sa.pub --addr "${BLACK_HOLE}"
start_apiserver --service-account-signing-endpoint="${dir}/kubernetes"
accepted v2.jwt
token_fails Unavailable

echo '# The former key is dropped.'
chancery dev start 1 --dir "${DEV}"
start_agent
eventually rejected old.jwt
eventually create_token v2.jwt '"expirationSeconds":86400'
has_lifetime v2.jwt 43200

echo '# A revocation is confirmed only after kube-apiserver rejects the tokens.'
accepted v2.jwt
chancery key replace sa --emergency --reason keyCompromise --wait confirmed --timeout 5m
rejected v2.jwt
eventually create_token v3.jwt
accepted v3.jwt

echo '# The last version can be revoked, and the agent still starts.'
chancery key revoke sa --reason keyCompromise
eventually rejected v3.jwt
start_agent
kube /openid/v1/jwks -H "${admin}" | jq -e '[.keys[].kid] == ["none"]'
