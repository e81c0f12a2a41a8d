# An easy-rsa root and intermediate. Their certificates refer to the issuer's by serial number.
. "$TESTDATA/migrate.sh"
export EASYRSA_BATCH=1
cp -r /usr/share/easy-rsa/. .
for ca in office-root office; do ./easyrsa --pki-dir=$ca init-pki; done
./easyrsa --pki-dir=office-root --req-cn='Office root' build-ca nopass
./easyrsa --pki-dir=office --req-cn=Office build-ca nopass subca
./easyrsa --pki-dir=office-root import-req office/reqs/ca.req office
./easyrsa --pki-dir=office-root sign-req ca office
openssl x509 -in office-root/issued/office.crt -out office/ca.crt
cp office-root/ca.crt old-root.pem
for name in app forgotten; do
	./easyrsa --pki-dir=office --subject-alt-name=DNS:$name.test build-server-full $name.test nopass
	{ openssl x509 -in office/issued/$name.test.crt && cat office/ca.crt; } >$name.pem
	cp office/private/$name.test.key $name.key
done

# accepts ROOT CHAIN... checks every certificate of each chain against the CRLs.
accepts() {
	local root=$1 chain
	shift
	curl -fsS "${CHANCERY_PUBLIC##*,}/crl/office.pem" -o crls.pem || return
	for chain; do
		openssl verify -crl_check_all -CRLfile crls.pem -CAfile "$root" -untrusted "$chain" "$chain" || return
	done
}

issue_now() { chancery cert issue --issuer office --dns "$1.test" --out "$1.pem" --key-out "$1.key"; }

create_office() {
	for ca in office-root office; do
		./easyrsa --pki-dir=$ca gen-crl
		cat $ca/private/ca.key $ca/ca.crt >$ca.pem
		chancery issuer create $ca --file $ca.pem --crl $ca/crl.pem --escrow escrow.pub "${why[@]}"
	done
	chancery cert import --issuer office --crl office/crl.pem office/issued
	issue_now imported
	accepts old-root.pem app.pem forgotten.pem imported.pem
	chancery issuer create spare --root --path-len 2 "${why[@]}"
	refused 'hint: .*issuer move office --parent office-root' chancery issuer cross-sign office-root --by spare
}

check_cross_signing() {
	issue_now crossed
	accepts old-root.pem app.pem forgotten.pem imported.pem crossed.pem
	accepts new-root.pem crossed.pem
	chancery cert status forgotten.pem
	openssl ocsp -CAfile old-root.pem -issuer office/ca.crt -cert forgotten.pem -url "${CHANCERY_PUBLIC##*,}/ocsp" >ocsp.txt 2>&1
	grep 'Response verify OK' ocsp.txt
	grep ': good' ocsp.txt
}

check_both_roots() {
	chancery cert renew imported.pem --key-file imported.key
	accepts old-root.pem app.pem forgotten.pem imported.pem crossed.pem
	accepts new-root.pem app.pem imported.pem crossed.pem
}

check_move() {
	issue_now moved
	accepts old-root.pem forgotten.pem imported.pem crossed.pem
	accepts new-root.pem app.pem imported.pem crossed.pem moved.pem
}

check_retirement() {
	accepts new-root.pem app.pem moved.pem
	refused 'certificate revoked' accepts new-root.pem crossed.pem
	refused 'is unverifiable' chancery cert status forgotten.pem
	chancery cert renew forgotten.pem --key-file forgotten.key
	accepts new-root.pem forgotten.pem
}

check_node_loss() {
	chancery key wait office --for published
}

check_finally() {
	issue_now last
	accepts new-root.pem app.pem forgotten.pem moved.pem last.pem
}
