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
