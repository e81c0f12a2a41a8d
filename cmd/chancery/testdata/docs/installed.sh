# Sourced by the shell of each machine in package_test.go. It replaces no command.

set -o pipefail
export EDITOR="sed -i s/n1/$HOSTNAME/g" # for sudoedit
N1=n1.example.com:7600 N2=n2.example.com:7600 N3=n3.example.com:7600 PUBLIC=http://n1.example.com:7601
WHY=(--owner pki@example.com --reason test)

# crash ends the node without a clean shutdown, and keeps systemd from restarting it.
crash() {
	owned_by_service
	sudo systemctl kill --signal=KILL chancery
	sudo systemctl disable --now chancery
	sudo systemctl reset-failed
}

wipe_disk() { sudo rm -r /var/lib/chancery/data; }
replace_hsm() { sudo rm -r /var/lib/chancery/softhsm && sudo /usr/share/chancery/softhsm-token --service; }
wipe_machine() { sudo apt purge chancery && sudo rm -rf /var/lib/chancery /var/lib/chancery-guard /etc/chancery; }

# root_only PATH... hides files from everyone but root.
root_only() { sudo chown -R root: "$@" && sudo chmod -R go= "$@"; }

owned_by_service() {
	diff /dev/null <(sudo find /var/lib/chancery /etc/chancery/pin \( ! -user chancery -o ! -group chancery \) -ls 2>&1)
}

# fingerprint covers what an upgrade must not change.
fingerprint() {
	sudo sh -c 'cat /etc/chancery/* /var/lib/chancery/softhsm/softhsm2.conf /var/lib/chancery/data/identity/*.key' | sha256sum
}

# pin NODE [FLAG...] saves the node's public key, and signs_as_pinned NODE verifies a new signature.
pin() { chancery key export release --node "$1" "${@:2}" >"$1.pub"; }
signs_as_pinned() {
	sign release "$1.example.com:7600" && openssl dgst -sha256 -verify "$1.pub" -signature release.sig app.tar
}

# shared_root_certifies NAME creates an issuer under the shared root, and checks a certificate of
# that issuer against the original root certificate and the CRLs.
shared_root_certifies() {
	chancery issuer create "$1" --parent shared-root "${WHY[@]}"
	chancery cert issue --issuer "$1" --dns "$1.corp.test" --out "$1.pem" --key-out "$1.key"
	curl -fsS "$PUBLIC"/crl/{"$1",shared-root}.pem >crls.pem
	openssl verify -x509_strict -crl_check_all -CAfile shared-root.pem -CRLfile crls.pem -untrusted "$1.pem" "$1.pem"
}

# ocsp FILE prints the verified OCSP status of a certificate of the issuer corp. It retries while
# the responder waits for its certificate from a node that has just rejoined.
ocsp() { eventually query_ocsp "$1" && grep -v ' Update: ' ocsp.txt; }
query_ocsp() {
	awk '/BEGIN/ {n++} n == 2' "$1" >issuer.pem
	openssl ocsp -CAfile <(cat root.pem issuer.pem) -issuer issuer.pem -cert "$1" -url "$PUBLIC/ocsp" >ocsp.txt
}

# in_second_terminal COMMAND... starts cluster bootstrap, which waits for commands on other hosts.
in_second_terminal() {
	"$@" 2>bootstrap.log &
	bootstrap=$!
}

# guide_block N prints the Nth TOML block of the installed installation guide.
guide_block() {
	zcat -f /usr/share/doc/chancery/docs/operations/install.md* | awk -v n="$1" '/^```/ {on = /toml/ && ++i == n; next} on'
}

# matches_guide N FILE compares that block with a generated file, except for comments and keys.
matches_guide() { diff <(guide_block "$1" | settings_only) <(settings_only <"$2"); }
settings_only() { sed -E 's/ *#.*//; s/age1[a-z0-9]+/age1.../; s/"[0-9a-f]{64}"/"..."/; /^$/d'; }

# unplug_hsm NODE... hides the token of a machine that is off, and plug_hsm on that machine returns it.
unplug_hsm() {
	local node dir
	for node; do
		dir=$(machine disk "$node")/var/lib/chancery/softhsm
		mkdir "$dir/unplugged"
		mv "$dir"/tokens/* "$dir/unplugged"
	done
}
plug_hsm() { sudo sh -c 'cd /var/lib/chancery/softhsm && mv unplugged/* tokens && rmdir unplugged'; }

stolen_admin_is_refused() {
	refused 'belongs to no principal' chancery key list --cert /run/shared/stolen/admin.crt --cert-key /run/shared/stolen/admin.key
}

# install_node_with_defaults leaves the rollback guard in SoftHSM, unlike setup-node --softhsm.
install_node_with_defaults() {
	sudo apt install ./chancery_*.deb
	sudo /usr/share/chancery/softhsm-token --service
	sudo -- /usr/share/chancery/setup-node node
}

# apply_online_root creates the CAs of a cluster without an offline root.
apply_online_root() {
	cat >online.toml <<-'END'
		[settings]
		public_url = "http://pki.example.com:7601"
		signed_changes = "required"
		[issuers.tls-root]
		root = true
		owner = "pki@example.com"
		reason = "internal TLS"
		[issuers.tls]
		parent = "tls-root"
		owner = "pki@example.com"
		reason = "internal TLS"
		permit_dns = ["example.com"]
	END
	chancery apply -f online.toml
}

# keep_serving acts as the clients of a cluster until the file stop exists, and exits at the first
# failure. They use the issuer in the file issuer, and trust the CAs in trusted.pem.
keep_serving() {
	local name
	until [[ -e stop ]]; do
		name=$(<issuer)
		rm -f load.pem load.key
		chancery cert issue --issuer "$name" --dns load.example.com --out load.pem --key-out load.key
		chancery crl fetch --url "http://pki.example.com:7601/crl/$name.pem" --roots roots.pem --out "$name.crls"
		openssl verify -crl_check_all -CAfile roots.pem -CRLfile "$name.crls" -untrusted load.pem load.pem
		chancery sign firmware --in /etc/hosts --out load.sig
		openssl dgst -sha256 -verify firmware.pub -signature load.sig /etc/hosts
		curl -fsS --retry 3 --cacert trusted.pem -o /dev/null https://pki.example.com:7601/keys/sessions/jwks.json
		sleep 0.5
	done
}

# copy_shared_root NODE gives a node the key of shared-root from its escrow copy.
copy_shared_root() {
	chancery key export shared-root --format escrow --out root.escrow
	chancery key share shared-root --node "$1" --request "$1.req"
	chancery key rewrap "$1.req" --file root.escrow --escrow-key escrow.key --out "$1.env"
	chancery key share shared-root --node "$1" --envelope "$1.env"
	rm root.escrow "$1.req" "$1.env"
}
