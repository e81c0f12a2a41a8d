# Functions for drill.txt. The admin issues and revokes credentials, and other people's software on
# the machine app verifies them.

# Credentials are in good/ until they are revoked. exposed/ has those of revoked CA keys, and
# unrecorded/ the certificates that may be newer than a restored backup.
CREDENTIALS=/run/shared/credentials
# Verifiers get this copy of the root once. Nothing replaces it.
ROOT=/etc/ssl/example-root.pem
ARTIFACT_KEYS=(release-{1..8})
# These consumers have test identities and context files, as the guide recommends. The fourth, stale,
# has only a token file.
CONSUMERS=(edge bastion backend)
FILES=/var/lib/chancery-consumer
FAKETIME_FILE=/run/shared/faketime
JOURNALS=/run/shared/journals

clock_offset() { od -An -td8 /run/shared/clock | tr -d ' '; }

# now COMMAND... gives a program that is not written in Go the cluster's time.
now() { faketime -f "+$(clock_offset)" "$@"; }

# Functions for the admin.

# declare_keys prints what the drill adds to pki.toml. With the issuer tls, that is ten shared keys.
# Certificates last a year or more, so that only their revocation makes a verifier reject them.
declare_keys() {
	local key why=$'owner = "pki@example.com"\nreason = "drill"'
	for key in "${ARTIFACT_KEYS[@]}"; do
		printf '%s\n' "[keys.$key]" 'purpose = "artifact"' "$why"
	done
	cat <<-END
		[keys.people]
		purpose = "ssh"
		policy = { max_ttl = "366d", verify_window = "366d" }
		$why
		[keys.sessions]
		purpose = "token"
		$why
		[profiles.device]
		extended_usage = ["clientAuth"]
		common_name = "first"
		default_validity = "500d"
		max_validity = "500d"
		names = [{ requester = "role:admin", dns = ["*.example.com"] }, { requester = "engineers", dns = ["*.example.com"] }]
		[profiles.ssh-login]
		usage = ["ssh-login"]
		default_validity = "366d"
		max_validity = "366d"
		names = [{ requester = "role:admin", logins = ["carol", "chancery-probe"] }]
		[profiles.web]
		names = [{ requester = "web", dns = ["app.example.com"] }]
		[principals.web]
		roles = ["signer:tls"]
	END
}

# pin_keys saves the public keys that verifiers pin.
pin_keys() {
	local key
	mkdir -p $CREDENTIALS/{good,revoked,exposed,unrecorded,pinned}
	for key in "${ARTIFACT_KEYS[@]}"; do
		chancery key export "$key" >"$CREDENTIALS/pinned/$key.pub"
	done
}

# register_consumers uses a lifetime that outlasts the jumps of the clock.
register_consumers() {
	local common=(--lifetime 366d --owner app@example.com)
	enrol edge --key tls --clients-only "${common[@]}"
	enrol bastion --key people "${common[@]}"
	enrol backend --key sessions --probe-audience chancery-probe "${common[@]}"
	enrol_stale --key people --class advisory "${common[@]}"
}

# renew_enrolments replaces the tokens, and sets the test identities again in case they have ended.
renew_enrolments() {
	enrol edge --again
	enrol bastion --again
	enrol backend --again --probe-audience chancery-probe
	enrol_stale --again
}

# enrol NAME FLAG... registers a consumer with a test identity, and leaves its context file for
# install_credentials. Only nginx's probe logs in with a certificate, and so needs a probe key.
enrol() {
	local probe_key=()
	[[ $1 != edge ]] || probe_key=(--probe-key)
	chancery consumer register "$@" --probe-as chancery-probe --out "$1.token"
	chancery consumer enrol "$1" --enrolment "$1.token" "${probe_key[@]}" --context-out "/run/shared/consumer-$1.context"
	rm "$1.token"
}

enrol_stale() {
	chancery consumer register stale "$@" --out stale.token
	chancery consumer enrol stale --enrolment stale.token --out /run/shared/consumer-stale.token
	rm stale.token
}

# add_sso adds a provider whose ID tokens as_person signs.
add_sso() {
	openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 | tee /run/shared/sso.key | openssl pkey -pubout -out sso.pub
	chancery idp add corp --issuer https://sso.example.com --audience chancery --jwks sso.pub --sso
	chancery principal add engineers --role signer:tls --jwt 'corp groups=eng' --sso-only
}

# as_person EMAIL ARG... runs chancery with that person's ID token.
as_person() {
	now python3 - "$1" >id.token <<'END'
import sys, time, jwt
now = int(time.time())
claims = {"iss": "https://sso.example.com", "aud": "chancery", "sub": sys.argv[1], "email": sys.argv[1], "groups": ["eng"], "iat": now, "exp": now + 300}
print(jwt.encode(claims, open("/run/shared/sso.key").read(), "ES256"))
END
	chancery "${@:2}" --token-file id.token
}

# leaver NAME has a person get a certificate and renew it with a new key, and then revokes all of hers.
leaver() {
	local file=$CREDENTIALS/good/$1 person=$1@example.com
	as_person "$person" cert issue --issuer tls --profile device --dns "$1.example.com" --out "$file.pem" --key-out "$file.key"
	as_person "$person" cert renew "$file.pem" --key-file "$file.key" --new-key
	refused '' as_person colleague@example.com cert revoke "$file.pem" --reason superseded
	chancery cert revoke --person "$person" --reason affiliationChanged --yes
	mv "$file".* $CREDENTIALS/revoked
}

# move_algorithm moves the JWT key to ES384, once PyJWT has passed the test. SoftHSM has no ML-DSA.
move_algorithm() {
	refused 'cannot generate' chancery key rotate sessions --alg ML-DSA-65
	chancery consumer register api --key sessions --owner api@example.com --out api.enrolment
	chancery consumer enrol api --enrolment api.enrolment --out api.token
	chancery key rotate sessions --alg ES384
	refused 'have not proven' chancery key activate sessions --early --comment drill
	cat >test.py <<-'END'
		import jwt
		token = open("token").read()
		key = jwt.PyJWKSet.from_json(open("jwks").read())[jwt.get_unverified_header(token)["kid"]]
		jwt.decode(token, key.key, ["ES384"])
	END
	chancery consumer run api --token-file api.token --out api.jwks --once --test-exec "cd \$CHANCERY_TEST && python3 $PWD/test.py"
	chancery key wait sessions --version 2 --for published
	chancery key activate sessions --early --comment drill
	chancery consumer retire api --comment drill
}

bind_acme() { rm -f /run/shared/web.eab && chancery acme bind web --issuer tls --out /run/shared/web.eab; }

# issue_on NODE NAME creates an X.509 and an SSH certificate.
issue_on() {
	local file=$CREDENTIALS/good/$2 node=(--addr "$1.example.com:7600")
	chancery cert issue --issuer tls --profile device --dns "$2.example.com" --out "$file.pem" --key-out "$file.key" "${node[@]}"
	ssh-keygen -q -t ed25519 -N '' -f "$file.ssh"
	chancery ssh sign people --public-key "$file.ssh.pub" --login carol "${node[@]}"
}

revoke() {
	chancery cert revoke "$CREDENTIALS/good/$1.pem" --reason keyCompromise
	chancery ssh revoke "$CREDENTIALS/good/$1.ssh-cert.pub" --reason keyCompromise
	mv "$CREDENTIALS/good/$1".* $CREDENTIALS/revoked
}

# steal NODE NAME issues and revokes a pair of certificates.
steal() { issue_on "$1" "$2"; revoke "$2"; }

sign_jwt() { chancery jwt sign sessions --claims - --ttl 1h "${@:2}" <<<'{"sub": "carol"}' >"$CREDENTIALS/good/$1.jwt"; }

# exercise NAME NODE... signs with every shared key on each node and with the JWT key on any node,
# and revokes a pair of certificates.
exercise() {
	local name=$1 node key
	shift
	for node; do
		issue_on "$node" "$name-$node"
		for key in "${ARTIFACT_KEYS[@]}"; do
			chancery sign "$key" --in /etc/hosts --out hosts.sig --addr "$node.example.com:7600"
			openssl dgst -sha256 -verify "$CREDENTIALS/pinned/$key.pub" -signature hosts.sig /etc/hosts
		done
	done
	sign_jwt "$name"
	leaver "$name-leaver"
	steal "$1" "$name-stolen"
	chancery issuer show tls --roots current-root.pem
	cmp current-root.pem /run/shared/root.pem
}

# move_clock HOURS also deletes the JWTs, which have then expired.
move_clock() {
	sudo perl -e 'open my $f, "+<", "/run/shared/clock" or die; print $f pack "q", shift' $(($(clock_offset) + $1 * 3600))
	echo "+$(clock_offset)" >$FAKETIME_FILE.new
	mv $FAKETIME_FILE{.new,}
	rm -f $CREDENTIALS/good/*.jwt
	# A log entry wakes the background loops, whose timers do not follow the wall clock.
	eventually chancery key confirm tls --reason drill >/dev/null 2>&1
}

# pass_hours N moves the clock, and waits until the cluster has renewed what has expired.
pass_hours() {
	move_clock "$1"
	eventually has_caught_up || { chancery status; return 1; }
}

# pass_days N takes steps that are short enough for the nodes to renew their certificates.
# The owners then confirm that they still need their keys.
pass_days() {
	local day key
	for ((day = 0; day < $1; day += 5)); do
		pass_hours 120
	done
	eventually finish_rotation
	for key in people sessions "${ARTIFACT_KEYS[@]}"; do
		chancery key confirm "$key" --reason drill
	done
}

# finish_rotation lets the lead pass if the last step has started a rotation of the JWT key.
finish_rotation() {
	chancery rotation show sessions -o json | check_json '.rotation.phase == "idle" and (.overdue | not)' || { pass_hours 1; return 1; }
}

has_caught_up() {
	chancery status -o json | jq -e 'all(.problems[]; .severity != "critical" and .code != "certificate_expiring")' >/dev/null
}

# Functions for app.

# serve_backups accepts the uploads of the nodes' backup hook.
serve_backups() {
	sudo install -d -o www-data /srv/chancery
	cat >backups.conf <<-'END'
		user www-data; pid /run/backups.pid; events {}
		http { server { listen 80; root /srv; dav_methods PUT; dav_access all:r; client_max_body_size 0; } }
	END
	sudo systemd-run --quiet --property Type=forking nginx -c "$PWD/backups.conf"
}

# save_journals NAME copies the audit journals that are in the backup storage.
save_journals() {
	mkdir -p "$JOURNALS/$1"
	cp /srv/chancery/journal-* "$JOURNALS/$1"
}

# check_journals KEY checks that the copy named last has every record of the other copies.
check_journals() {
	journal_records "$1" $JOURNALS/last/* | sort -u >last.records
	journal_records "$1" $JOURNALS/before-*/* | sort -u >earlier.records
	grep -qF release-1 earlier.records
	diff /dev/null <(comm -13 last.records earlier.records | head)
}

# journal_records KEY FILE... decrypts the files one by one, because their segments share names.
journal_records() {
	local file dir
	for file in "${@:2}"; do
		dir=$(mktemp -d)
		chancery backup decrypt --identity "$1" --dir "$dir" "$file" >&2
		cat "$dir"/*.jsonl
	done
}

# install_verifiers starts nginx, sshd and a JWT API, each with its chancery-consumer@ unit. After
# that, only those units update or reload them. The sshd on port 2222 is deliberately stale: its unit
# writes correct files, but it reads old copies.
install_verifiers() {
	sudo install -m 0644 /run/shared/root.pem $ROOT
	printf '%s\n' URL=http://pki.example.com:7601/crl/tls.pem ROOTS=$ROOT | sudo tee /etc/chancery/crl-web.env
	install_credentials
	install_ca_bundle
	printf '%s\n' "CHANCERY_ADDRS=$N1,$N2,$N3" CHANCERY_PUBLIC=n1.example.com:7601,n2.example.com:7601,n3.example.com:7601 |
		sudo tee /etc/chancery/consumer-stale.env
	sudo useradd --system --shell /usr/sbin/nologin --password '*' chancery-probe
	start_consumer edge "--format crl --roots $ROOT --out crls.pem --probe https://127.0.0.1/" \
		'systemctl try-reload-or-restart nginx.service'
	start_consumer bastion '--format ssh --out people.pub --revoked-out people.krl --probe ssh://127.0.0.1'
	start_consumer backend '--out jwks.json --probe http://127.0.0.1:9001/probe' 'systemctl try-restart backend.service'
	start_consumer stale '--format ssh --out people.pub --probe ssh://127.0.0.1:2222'
	eventually ls $FILES/{edge/crls.pem,bastion/people.{pub,krl},backend/jwks.json}

	register_acme
	renew_acme
	sudo tee /etc/nginx/nginx.conf <<-END
		user www-data; pid /run/nginx.pid; env FAKETIME_TIMESTAMP_FILE; events {}
		http { server {
		  listen 443 ssl;
		  ssl_certificate $PWD/acme/live/app.example.com/fullchain.pem;
		  ssl_certificate_key $PWD/acme/live/app.example.com/privkey.pem;
		  ssl_verify_client on; ssl_verify_depth 2; ssl_client_certificate $ROOT;
		  ssl_crl $FILES/edge/crls.pem;
		  error_page 495 /verdict;
		  location / { return 200 \$ssl_client_verify; }
		} }
	END
	sudo useradd --password '*' carol
	printf '%s\n' "TrustedUserCAKeys $FILES/bastion/people.pub" "RevokedKeys $FILES/bastion/people.krl" | sudo tee /etc/ssh/sshd_config.d/people.conf
	update_stale
	add_service stale-ssh '/usr/sbin/sshd -D -p 2222 -o PidFile=none -o TrustedUserCAKeys=/etc/ssh/people.pub -o RevokedKeys=/etc/ssh/people.krl'
	write_backend
	add_service backend "/usr/bin/python3 $PWD/backend.py file://$FILES/backend/jwks.json"

	# libfaketime reads the offset for every call, so the servers need no restart when the clock moves.
	local unit
	cat >clock.conf <<-END
		[Service]
		Environment=$(now env | grep ^LD_PRELOAD=) FAKETIME_TIMESTAMP_FILE=$FAKETIME_FILE FAKETIME_NO_CACHE=1 FAKETIME_DONT_FAKE_MONOTONIC=1
	END
	for unit in nginx ssh stale-ssh backend; do
		sudo install -D -m 0644 clock.conf "/etc/systemd/system/$unit.service.d/clock.conf"
	done
	sudo systemctl daemon-reload
	sudo systemctl restart nginx ssh
	sudo systemctl start stale-ssh backend
}

add_service() { printf '[Service]\nExecStart=%s\n[Unit]\nStartLimitIntervalSec=0\n' "$2" | sudo tee "/etc/systemd/system/$1.service"; }

# start_consumer NAME OPTIONS [RELOAD]
start_consumer() {
	printf '%s\n' "OPTIONS=$2" "RELOAD=${3:-}" | sudo tee -a "/etc/chancery/consumer-$1.env"
	sudo systemctl enable --now "chancery-consumer@$1.service"
}

# install_ca_bundle edits the context files as disaster-recovery.md#who-needs-a-new-ca-bundle does.
install_ca_bundle() {
	local name
	scp admin.example.com:prod/ca.pem .
	sudo install -m 0644 ca.pem /etc/chancery
	for name in "${CONSUMERS[@]}"; do
		sudo sed -i -e '/^-----BEGIN/,/^-----END/d' -e '/^addrs:/r ca.pem' "/etc/chancery/consumer-$name.context"
	done
}

# install_credentials installs the files of the last enrollments. It restarts no agent.
install_credentials() {
	sudo install -m 0600 /run/shared/consumer-* /etc/chancery
	rm /run/shared/consumer-*
}

# restart_consumers gives the agents time to fetch from whichever nodes are running.
restart_consumers() { sudo systemctl restart chancery-consumer@{edge,bastion}.service && sleep 5; }

update_stale() { sudo cp $FILES/bastion/people.{pub,krl} /etc/ssh; }

# write_backend creates an API whose PyJWKClient never evicts a key that it has used.
write_backend() {
	cat >backend.py <<'END'
import http.server, sys, jwt
keys = jwt.PyJWKClient(sys.argv[1], cache_keys=True)
class API(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        token = self.headers.get("Authorization", "").removeprefix("Bearer ")
        audience = "chancery-probe" if self.path == "/probe" else None
        try:
            key = keys.get_signing_key_from_jwt(token).key
            status, body = 200, jwt.decode(token, key, ["ES384"], audience=audience)["sub"]
        except jwt.PyJWTError as e:
            status, body = 401, type(e).__name__
        self.send_response(status)
        self.end_headers()
        self.wfile.write(body.encode())
http.server.HTTPServer(("127.0.0.1", 9001), API).serve_forever()
END
}

register_acme() {
	. /run/shared/web.eab
	rm -rf acme/accounts acme/renewal acme/live acme/archive
	run_certbot register --agree-tos --email web@example.com --eab-kid="$ACME_EAB_KID" --eab-hmac-key="$ACME_EAB_HMAC_KEY"
}

run_certbot() {
	REQUESTS_CA_BUNDLE=$ROOT now certbot "$@" --quiet --non-interactive --config-dir acme --work-dir acme --logs-dir acme \
		--server https://pki.example.com:7601/acme/tls/directory
}

renew_acme() { run_certbot certonly --force-renewal --standalone --domain app.example.com; }

# expect PATTERN COMMAND... is like shows, and says which credential failed.
expect() { shows "$@" || { echo "from: ${*:2}"; return 1; }; }

# each STATE SUFFIX COMMAND... runs a command for each credential.
each() {
	local file
	for file in $(compgen -G "$CREDENTIALS/$1/*.$2"); do
		"${@:3}" "$file" || return
	done
}

ask_nginx() { now curl -sS --cacert $ROOT --cert "$1" --key "${1%.pem}.key" https://app.example.com/; }

check_nginx() {
	each good pem expect '^SUCCESS$' ask_nginx &&
		each unrecorded pem expect '^SUCCESS$' ask_nginx &&
		each revoked pem expect '^FAILED:certificate revoked$' ask_nginx &&
		each exposed pem expect '^FAILED:' ask_nginx
}

# ask_openssl FILE verifies a chain against freshly downloaded CRLs.
ask_openssl() {
	curl -fsS -o crls.pem http://pki.example.com:7601/crl/tls.pem &&
		now openssl verify -crl_check_all -CAfile $ROOT -CRLfile crls.pem -untrusted "$1" "$1"
}

ask_ocsp() {
	sed '1,/END CERT/d' "$2" >issuer.pem
	now openssl ocsp -url "http://$1.example.com:7601/ocsp" -CAfile $ROOT -issuer issuer.pem -cert "$2" 2>&1 | paste -s
}

check_ocsp() {
	each good pem expect '^Response verify OK\s\S+: good' ask_ocsp "$1"
	each unrecorded pem expect '^Response verify OK\s\S+: (good|unknown)' ask_ocsp "$1"
	each revoked pem expect '^Response verify OK\s\S+: revoked' ask_ocsp "$1"
	each exposed pem expect ': revoked|Responder Error|Verify Failure' ask_ocsp "$1"
}

# ask_sshd [OPTION...] FILE
ask_sshd() { ssh -n -o BatchMode=yes -o IdentitiesOnly=yes "${@:1:$#-1}" -i "${!#}" carol@app.example.com whoami; }

check_sshd() {
	each good ssh expect '^carol$' ask_sshd &&
		each revoked ssh expect 'Permission denied' ask_sshd &&
		each exposed ssh expect 'Permission denied' ask_sshd
}

# ask_backend retries a refused connection, because the API restarts for every new JWKS.
ask_backend() { curl -s --retry 5 --retry-connrefused -H "Authorization: Bearer $(<"$1")" http://127.0.0.1:9001/; }

check_jwts() {
	compgen -G "$CREDENTIALS/good/*.jwt" &&
		each good jwt expect '^carol$' ask_backend &&
		each revoked jwt expect '^PyJWKClientError$' ask_backend
}

# states CONSUMER ARG... prints a consumer's distinct states in the admin's report revocations ARG....
states() {
	ssh -n admin.example.com WALL_CLOCK="$WALL_CLOCK" chancery report revocations "${@:2}" -o json >report.json &&
		jq -r --arg name "$1" '[.items[].verifiers[] | select(.consumer == $name).state] | unique | join(" ")' report.json
}

# reported PATTERN CONSUMER ARG... waits until those states match. That can take longer than eventually
# allows: a CA starts at most one test a minute, and a test can wait another minute for the probe.
reported() {
	local deadline=$((SECONDS + 180))
	until has_states "$@"; do
		((SECONDS < deadline)) || { echo "want $*"; cat report.json; return 1; }
		sleep 1
	done
}
has_states() { [[ $(states "${@:2}") =~ ^($1)$ ]]; }

# check_reports waits until the report claims that the maintained verifiers reject everything that is
# revoked. A revoked CA has no sample once all its certificates are revoked too.
check_reports() {
	each revoked pem reported tested edge --cert
	each revoked ssh-cert.pub reported tested bastion --cert
	if [[ -e $CREDENTIALS/revoked/forged.jwt ]]; then
		reported 'loaded|tested|loaded tested' edge --key tls
		reported 'loaded|tested|loaded tested' bastion --key people
		reported tested backend --key sessions
	fi
}

# check_stale checks that the report names the stale sshd for every revoked certificate that logs in
# there, and clears it after an update.
check_stale() {
	local file accepted=() revocation
	for file in $(compgen -G "$CREDENTIALS/revoked/*.ssh"); do
		if ask_sshd -p 2222 "$file"; then accepted+=("--cert=$file-cert.pub"); fi
	done
	for file in $(compgen -G "$CREDENTIALS/exposed/*.ssh"); do
		if ask_sshd -p 2222 "$file"; then accepted+=(--key=people) && break; fi
	done
	for revocation in "${accepted[@]}"; do
		expect '^(silent|trusts|silent trusts)$' states stale "$revocation"
		check_json 'any(.items[].consumers_still_trusting[]; .name == "stale")' <report.json
	done
	eventually stale_trusts "${accepted[@]}" || { cat report.json; return 1; }

	update_stale
	sudo systemctl restart chancery-consumer@stale.service # its failed probes have backed off
	for revocation in "${accepted[@]}"; do
		reported tested stale "$revocation"
	done
	each revoked ssh expect 'Permission denied' ask_sshd -p 2222
}

# stale_trusts ARG... succeeds if the probe has shown that the stale sshd accepts one of the revocations.
stale_trusts() {
	local revocation
	for revocation; do
		[[ $(states stale "$revocation") != *trusts* ]] || return 0
	done
	return 1
}

# verify NODE... checks every credential so far. It only waits for the report: once that claims a
# rejection, and status has reported nothing critical, no verifier may disagree.
verify() {
	local node
	renew_acme
	check_reports
	check_nginx
	check_sshd
	check_jwts
	check_stale
	sudo systemctl start chancery-crl-fetch@web.service
	for node; do
		check_ocsp "$node"
		now curl -fsS --cacert $ROOT --connect-to "::$node.example.com:" https://pki.example.com:7601/readyz
		now openssl s_client -connect "$node.example.com:7600" -servername pki.example.com -verify_hostname pki.example.com \
			-CAfile $ROOT -verify_return_error -showcerts </dev/null >node.pem
		now openssl verify -crl_check_all -CAfile $ROOT -CRLfile /var/lib/chancery-crl/web/crls.pem -untrusted node.pem node.pem
	done
}
