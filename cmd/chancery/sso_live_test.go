//go:build !clientonly && !windows

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chancery-project/chancery/authority/idp/idptest"
	"github.com/chancery-project/chancery/fsm/fsmtest/testport"
)

// ssoFunctions are for the scripts of an ssoShell.
const ssoFunctions = `set -o pipefail
# as PERSON ARGUMENTS runs chancery with only that person's configuration.
as() { env $(compgen -v CHANCERY_ | sed 's/^/-u /') CHANCERY_CONFIG_DIR="$PWD/$1" chancery "${@:2}"; }
# fails TEXT COMMAND requires that the command fails, and prints TEXT but no JWT.
fails() { if "${@:2}" >failure 2>&1; then echo "${*:2} succeeded"; return 1; fi; cat failure; grep -qF -- "$1" failure && ! grep -q eyJ failure; }
# expire PERSON backdates the saved ID token, so that the next command must refresh it.
expire() {
  jq '.id_token |= (split(".") | .[1] |= (gsub("-"; "+") | gsub("_"; "/") | @base64d | fromjson | {sub, exp: 1} | tojson | @base64 | gsub("="; "") | gsub("[+]"; "-") | gsub("/"; "_")) | join("."))' \
    "$1/prod.sso-login.json" >expired
  cat expired >"$1/prod.sso-login.json"
}
# concurrently PERSON runs six commands at once.
concurrently() {
  local pids=()
  for _ in 1 2 3 4 5 6; do as "$1" auth whoami & pids+=($!); done
  for pid in "${pids[@]}"; do wait "$pid"; done
}
`

// An ssoShell runs scripts as the admin of a new cluster, in one directory.
type ssoShell struct {
	*testing.T
	dir string
	env []string
}

func newSSOShell(t *testing.T, devFlags ...string) *ssoShell {
	s := &ssoShell{T: t, dir: t.TempDir(), env: append(os.Environ(), startCluster(t, devFlags...)...)}
	for _, kv := range s.env {
		if cluster, ok := strings.CutPrefix(kv, "DEV="); ok {
			s.env = append(s.env, "PATH="+filepath.Dir(cluster)+":"+os.Getenv("PATH")+":/usr/sbin", "SSH_AUTH_SOCK=")
		}
	}
	s.run(`for person in carol erin; do as $person context add prod --ca "$CHANCERY_CA" --addr "$CHANCERY_ADDRS"; done`)
	return s
}

func (s *ssoShell) run(script string) string {
	s.Helper()
	cmd := exec.Command("bash", "-ec", ssoFunctions+script)
	cmd.Dir, cmd.Env = s.dir, s.env
	out, err := cmd.CombinedOutput()
	if err != nil {
		s.Fatalf("%s\n%v\n%s", script, err, out)
	}
	return strings.TrimSpace(string(out))
}

// TestSSO logs in at a fake provider. make clients-sso uses a real one.
func TestSSO(t *testing.T) {
	t.Parallel()
	o, s := idptest.New(t).ServeOpenID("chancery"), newSSOShell(t, "--nodes", "1")
	s.env = append(s.env, "IDP_CA="+o.CA, "BROWSER=curl -sL --noproxy * --cacert idp.pem")
	s.run(`echo "$IDP_CA" >idp.pem
ssh-keygen -q -t ed25519 -N '' -f id
chancery idp add corp --issuer ` + o.URL + ` --audience chancery --ca idp.pem --sso
chancery principal add engineers --role auditor --jwt 'corp groups=eng'
chancery principal add pki --role admin --jwt 'corp groups=pki' --ssh-key id.pub
chancery cluster set signed_changes=required
fails 'one of these to --sso: corp' as carol login --sso other`)

	twoGroups := map[string]any{"groups": []string{"eng", "pki"}}
	for want, behavior := range map[string]idptest.Behavior{
		"nonce":          {Claims: map[string]any{"nonce": "other"}},
		"verified":       {Claims: map[string]any{"email_verified": false}},
		"email":          {Claims: map[string]any{"email": "carol\x1b[2J@example.test"}},
		"no principal":   {Claims: map[string]any{"groups": nil}},
		"--principal":    {Claims: twoGroups},
		"is unavailable": {Unhealthy: true},
	} {
		o.Behave(behavior)
		s.run(`fails '` + want + `' as carol login --sso corp
test ! -e carol/prod.sso-login.json
jq -e '.contexts.prod.token_file == null' carol/contexts.json`)
	}

	o.Behave(idptest.Behavior{})
	_, port, _ := strings.Cut(testport.Reserve(t), ":")
	s.run(`as carol login --sso corp --callback-port ` + port + ` --verbose >login.log 2>&1
grep 'redirect_uri=http%3A%2F%2F127.0.0.1%3A` + port + `%2Fcallback' login.log
grep 'logged in as' login.log
test -z "$(grep eyJ login.log)$(find carol -type f -perm /077)"`)

	// She joins a second group, which must not change whom she acts as.
	o.Behave(idptest.Behavior{Claims: twoGroups})
	s.run(`expire carol; concurrently carol
as carol auth whoami -o json | jq -e '.principal == "engineers"'`)
	if n := o.Refreshes(); n != 1 {
		t.Errorf("six commands caused %d refreshes, want 1", n)
	}
	s.run(`as erin login --sso corp --principal pki --sign-as id
as erin principal add bot --role operator`)

	o.Behave(idptest.Behavior{Disabled: true})
	s.run(`expire carol; fails 'chancery login --sso corp' as carol status`)

	refreshToken := s.run(`jq -r .refresh_token erin/prod.sso-login.json`)
	s.run(`as erin logout; as erin logout
fails 'not logged in' as erin status
as erin login --ssh-key id
as erin status
cp erin/token-prod login.copy
as erin logout; as erin logout
test ! -e erin/token-prod
fails 'unknown or was revoked' as erin auth whoami --token-file login.copy
jq -e '.provider.client_id == "chancery" and keys == ["provider"]' erin/prod.sso-login.json`)
	if o.Accepts(refreshToken) {
		t.Error("logout did not revoke the refresh token")
	}
}

func TestStoredKeySignsApplyAndApproval(t *testing.T) {
	t.Parallel()
	o, s := idptest.New(t).ServeOpenID("chancery"), newSSOShell(t, "--nodes", "1")
	s.env = append(s.env, "IDP_CA="+o.CA, "BROWSER=curl -sL --noproxy * --cacert idp.pem", "SSH_AUTH_SOCK=")
	s.run(`echo "$IDP_CA" >idp.pem
ssh-keygen -q -t ed25519 -N '' -f id
chancery idp add corp --issuer ` + o.URL + ` --audience chancery --ca idp.pem --sso
chancery principal add carol --role admin --role approver --jwt 'corp groups=eng' --ssh-key id.pub --sso-only
chancery cluster set signed_changes=required
as carol login --sso corp --sign-as id
printf '%s\n' '[principals.bot]' 'roles = ["signer"]' >bot.toml
as carol apply -f bot.toml
chancery principal show bot
rule() { printf '{"verb": "%s", "needs": 1, "approvers": ["carol"]}' "$1"; }
echo "{\"approvals\": [$(rule principal.write), $(rule cluster.write)]}" >rules.json
chancery cluster set --file rules.json
chancery principal add second --role signer --comment test >proposed || true
proposal=$(grep -o 'p-[0-9a-f]*' proposed | head -1)
cp -p carol/signing-keys.json keys; echo damaged >carol/signing-keys.json
fails 'read the signing keys' as carol proposal approve "$proposal"
mv keys carol/signing-keys.json
as carol proposal approve "$proposal"
until chancery principal show second; do sleep 0.1; done`)
}

func TestOneCommandRevokesLeaver(t *testing.T) {
	t.Parallel()
	o, s := idptest.New(t).ServeOpenID("chancery"), newSSOShell(t, "--nodes", "1")
	s.env = append(s.env, "IDP_CA="+o.CA, "BROWSER=curl -sL --noproxy * --cacert idp.pem")
	s.run(`echo "$IDP_CA" >idp.pem
ssh-keygen -q -t ed25519 -N '' -f id
ssh-keygen -q -t ed25519 -N '' -f signing
printf '%s\n' 'extended_usage = ["serverAuth"]' '[[names]]' 'requester = "*"' 'dns = ["*.dev.test"]' >dev.toml
printf '%s\n' 'usage = ["ssh-login"]' '[[names]]' 'requester = "*"' 'logins = ["deploy"]' >logins.toml
chancery issuer create root --root --owner me --reason test
chancery issuer create corp --parent root --owner me --reason test
chancery key create people --purpose ssh --owner me --reason test
chancery profile set dev --file dev.toml
chancery profile set ssh-login --file logins.toml
chancery idp add corp --issuer ` + o.URL + ` --audience chancery --ca idp.pem --sso
chancery principal add engineers --role admin --role signer --jwt 'corp groups=eng' --ssh-key signing.pub --sso-only
chancery principal add bot --role signer
as carol login --sso corp`)
	o.Behave(idptest.Behavior{Claims: map[string]any{"sub": "erin", "email": "erin@example.test"}})
	t.Log(s.run(`as erin login --sso corp
issue() { as "$1" cert issue --issuer corp --profile dev --dns "$2.dev.test" --out "$2.pem" --key-out "$2.key" "${@:3}"; }
valid() { chancery cert list --profile "$1" -o json | jq -e --argjson want "$2" '[.items[] | select(.status == "good") | .person // .requester] | sort == $want'; }
issue carol carol
issue erin erin
as carol ssh sign people --public-key id.pub --login deploy
as carol token create bot --out bot.token --sign-as signing
issue carol bot --token-file bot.token

chancery token revoke --person carol@example.test --plan
chancery token revoke --person carol@example.test --plan -o json | jq -e '(.revoked | length) == 2 and (.derived.tokens | length) == 1'
valid dev '["bot", "carol@example.test", "erin@example.test"]'

chancery token revoke --person carol@example.test
valid dev '["bot", "erin@example.test"]'
valid ssh-login '[]'
fails 'chancery login --sso corp' as carol auth whoami
fails 'revoked' as carol auth whoami --token-file bot.token
as erin auth whoami
chancery token revoke --person carol@example.test`))
}
