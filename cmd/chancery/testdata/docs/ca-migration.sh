# An OpenSSL CA with its own key identifier. Its CRL has number 4096 and needs three batches.
newkey=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
why=(--owner pki@example.com --reason test)
printf '[ca]\ndefault_ca=c\n[c]\ndatabase=index\ndefault_md=sha256\ndefault_crl_days=7\n' >v1.cnf
{ cat v1.cnf; echo crlnumber=number; } >ca.cnf
echo 1000 >number
printf 'R\t491231000000Z\t200101000000Z\t%X\tunknown\t/CN=old\n' $(seq 4096 6200) >index
openssl req -x509 "${newkey[@]}" -keyout ca.key -out ca.pem -days 3650 -subj '/C=DE/OU=IT/CN=Legacy CA' \
	-addext keyUsage=critical,keyCertSign,cRLSign -addext subjectKeyIdentifier=0102030405060708 \
	-addext authorityKeyIdentifier=none

# openssl_issue CA NAME SERIAL
openssl_issue() {
	openssl req -x509 "${newkey[@]}" -keyout "$2.key" -out "$2.pem" -subj "/CN=$2" -set_serial "$3" \
		-CA "$1.pem" -CAkey "$1.key" -addext basicConstraints=CA:false
}
openssl_issue ca retired 6200
openssl_issue ca server 200
openssl_issue ca forgot 201
openssl_issue ca device 202
umask 077
mkdir private newcerts
cp ca.key private/cakey.pem
cp ca.pem cacert.pem
cp retired.pem server.pem device.pem newcerts
{ cat ca.cnf; printf 'certificate=cacert.pem\nprivate_key=private/cakey.pem\n'; } >openssl.cnf
openssl genrsa -out escrow.key 2048
openssl pkey -in escrow.key -pubout -out escrow.pub

public=${CHANCERY_PUBLIC##*,}

# verify ISSUER ROOT CHAIN checks every certificate of a chain against the issuer's CRL bundle.
verify() {
	curl -fsS "$public/crl/$1.pem" -o crls.pem &&
		openssl verify -crl_check_all -CRLfile crls.pem -CAfile "$2" -untrusted "$3" "$3"
}

# ocsp ROOT ISSUER_CERT CERT STATUS
ocsp() {
	openssl ocsp -CAfile "$1" -issuer "$2" -cert "$3" -url "$public/ocsp" >ocsp.txt 2>&1
	grep 'Response verify OK' ocsp.txt
	grep ": $4" ocsp.txt
}

# issue ISSUER NAME issues on n1.
issue() {
	chancery cert issue --addr "${CHANCERY_ADDRS%%,*}" --issuer "$1" --dns "$2.test" --out "$2.pem" --key-out "$2.key"
}

check_import() {
	issue legacy new
	openssl verify -x509_strict -CAfile ca.pem new.pem
	verify legacy ca.pem server.pem
	refused 'certificate revoked' verify legacy ca.pem retired.pem
	(($(openssl crl -in crls.pem -noout -crlnumber | cut -d= -f2) > 4096))
	ocsp ca.pem ca.pem server.pem good
	ocsp ca.pem ca.pem retired.pem revoked
	ocsp ca.pem ca.pem forgot.pem unknown
	chancery cert status server.pem
	refused 'is unknown' chancery cert status forgot.pem
	chancery cert list --issuer legacy --status revoked | grep '^1838 *CN=retired'
	chancery cert show server.pem | grep 'legacy, imported'
	chancery cert import --issuer legacy --crl crl.pem newcerts | grep 'already known: *3'
	chancery issuer import-crl legacy --crl crl.pem
	chancery issuer list -o csv | grep '^legacy,root,.*,2105,.*,shared,imported,n1 n2 n3'
	printf 'R\t491231000000Z\t200101000000Z,certificateHold\tC8\tunknown\t/CN=server\n' >>index
	openssl ca -config ca.cnf -cert ca.pem -keyfile ca.key -gencrl -out hold.crl
	chancery issuer import-crl legacy --crl hold.crl
	refused 'certificate revoked' verify legacy ca.pem server.pem
	chancery cert release C8
	verify legacy ca.pem server.pem
	chancery issuer import-crl legacy --crl hold.crl
	verify legacy ca.pem server.pem
}

check_revocation() {
	refused 'is revoked' chancery cert status server.pem
	ocsp ca.pem ca.pem server.pem revoked
	refused 'certificate revoked' verify legacy ca.pem server.pem
	refused 'older than the CRL that legacy already imported' chancery cert import --issuer legacy --crl crl.pem certs.pem
	refused 'hint: .*export a new CRL' chancery issuer import-crl legacy --crl crl.pem
	chancery cert import --issuer legacy --crl hold.crl certs.pem
	ocsp ca.pem ca.pem server.pem revoked
	check_minimal_ca
	check_adoption
	check_same_serial
	check_constrained_root
	check_stale_crl
	check_new_holder
}

# Every command that imports a CRL rejects an old one before it changes anything.
check_stale_crl() {
	openssl req -x509 "${newkey[@]}" -keyout third.key -out third.pem -days 3650 -subj /CN=Third
	openssl ca -config v1.cnf -cert third.pem -keyfile third.key -gencrl -out third.crl -crl_lastupdate 20200101000000Z
	local create=(chancery issuer create third --file third.key --public-key third.pem "${why[@]}")
	refused 'more than an hour old' "${create[@]}" --crl third.crl
	refused 'no issuer' chancery issuer show third
	refused 'requires --crl' "${create[@]}" --no-crl --old-crl
	create+=(--crl third.crl --old-crl)
	"${create[@]}" --plan 2>&1 | grep 'warning: .*no recovery copy.*keep third.key'
	"${create[@]}" --escrow escrow.pub --node n1,n2 2>create.err
	if grep 'recovery copy' create.err; then return 1; fi
	refused 'more than an hour old' chancery issuer import-crl third --crl third.crl
	chancery issuer import-crl third --crl third.crl --old-crl
}

# The recovery copy is enough to add the node that the import left out.
check_new_holder() {
	rm third.key
	chancery key export third --format escrow --out third.escrow
	chancery key share third --node n3 --request n3.req
	chancery key rewrap n3.req --file third.escrow --escrow-key escrow.key --out n3.env
	chancery key share third --node n3 --envelope n3.env
	eventually chancery cert issue --addr "${CHANCERY_ADDRS##*,}" --issuer third --dns n3.test --out n3.pem --key-out n3.key
	chancery cert show n3.pem -o json | check_json '.issuer_node == "n3"'
	openssl verify -CAfile third.pem n3.pem
}

# A root with name constraints, and a certificate whose serial number is given in decimal.
check_constrained_root() {
	local serial=200000000000000000000000000000000000001
	openssl req -x509 "${newkey[@]}" -keyout vpn.key -out vpn.pem -days 10 -subj /CN=VPN \
		-addext 'nameConstraints=critical,permitted;DNS:corp.test,excluded;email:eu.corp.test'
	openssl_issue vpn laptop $serial
	openssl ca -config v1.cnf -cert vpn.pem -keyfile vpn.key -gencrl -out vpn.crl
	chancery issuer create vpn --file vpn.key --public-key vpn.pem --crl vpn.crl "${why[@]}"
	chancery issuer show vpn | grep 'name constraints: *permitted DNS corp.test; excluded email eu.corp.test$'
	refused 'hint: .*Replace a root' chancery issuer import vpn --file vpn.pem
	chancery cert import --issuer vpn --crl vpn.crl laptop.pem
	chancery cert show $serial | grep 'CN=laptop'
	refused 'vpn has no record .* 00ff' chancery cert show ff --issuer vpn
	refused 'no record' chancery cert show 202 # the decimal serial number of device.pem, but too short
	echo $serial >serials
	chancery cert revoke --file serials --reason superseded --yes
	refused 'is revoked' chancery cert status laptop.pem
}

# Two imported CAs have issued the serial number 202. The second CA's key is in a PKCS#12 file.
check_same_serial() {
	openssl req -x509 "${newkey[@]}" -keyout second.key -out second.pem -days 3650 -subj /CN=Second
	echo secret >password
	openssl pkcs12 -export -in second.pem -inkey second.key -passout file:password -out second.p12
	openssl_issue second twin 202
	local gencrl=(openssl ca -config v1.cnf -cert second.pem -keyfile second.key -gencrl)
	"${gencrl[@]}" -out second.crl
	"${gencrl[@]}" -out stale.crl -crl_lastupdate 20200101000000Z
	chancery issuer create second --file second.p12 --password-file password --no-crl "${why[@]}"
	local import=(chancery cert import --issuer second)
	refused 'more than an hour old' "${import[@]}" --crl stale.crl twin.pem
	refused 'not signed by' "${import[@]}" --crl crl.pem twin.pem
	refused 'server.pem: .* did not sign' "${import[@]}" --crl second.crl twin.pem server.pem
	chancery issuer show second -o json | check_json '.imported.crl == null'
	"${import[@]}" --crl second.crl twin.pem server.pem --skip-other-cas | grep 'other CA: *1'
	echo CA >serials
	refused 'add --issuer' chancery cert revoke ca --reason superseded
	refused 'add --issuer' chancery cert revoke --file serials --reason superseded --yes
	chancery cert revoke --file serials --issuer second --reason superseded --yes
	refused 'is revoked' chancery cert status twin.pem
	chancery cert show 00:CA --issuer legacy | grep 'status: *good'
	chancery cert revoke ca --issuer legacy --reason superseded
	ocsp ca.pem ca.pem device.pem revoked
}

# An RSA CA without common name, key usage or key identifier, and a version 1 CRL in DER.
check_minimal_ca() {
	openssl req -x509 -newkey rsa:2048 -sha1 -nodes -keyout minimal.key -out minimal.pem -days 3650 -set_serial 0 \
		-config v1.cnf -subj /O=Minimal -addext basicConstraints=CA:true \
		-addext subjectKeyIdentifier=none -addext authorityKeyIdentifier=none
	openssl x509 -new -subj /CN=listed -force_pubkey escrow.pub -CA minimal.pem -CAkey minimal.key -set_serial 4096 -out listed.pem
	openssl ca -config v1.cnf -cert minimal.pem -keyfile minimal.key -gencrl | openssl crl -outform der -out minimal.crl
	local create=(chancery issuer create minimal --file minimal.key --public-key minimal.pem "${why[@]}")
	refused 'none of its CA keys' chancery cert revoke listed.pem --reason superseded
	refused 'not issued by' chancery cert status listed.pem
	refused 'either --crl' "${create[@]}"
	refused 'not signed by' "${create[@]}" --crl crl.pem
	refused 'cannot be set' "${create[@]}" --no-crl --permit-dns corp.test
	"${create[@]}" --crl minimal.crl --plan
	"${create[@]}" --crl minimal.crl --node n1
	issue minimal fresh
	verify minimal minimal.pem fresh.pem
	ocsp minimal.pem minimal.pem fresh.pem good
	refused 'certificate revoked' verify minimal minimal.pem listed.pem
}

# An intermediate of the imported root whose key was generated in n1's PKCS#11 token.
check_adoption() {
	local dir=$CHANCERY_DEV_DIR/n1
	local token=(env SOFTHSM2_CONF="$dir/softhsm2.conf" pkcs11-tool --token-label chancery-n1 --login --pin "$(cat "$dir/pin")"
		--module "$(sed -n 's/^module = "\(.*\)"/\1/p' "$dir/chancery.toml")")
	"${token[@]}" --keypairgen --key-type EC:prime256v1 --usage-sign --id 07
	"${token[@]}" --read-object --type pubkey --id 07 | openssl pkey -pubin -inform der -out hsm.pub
	openssl x509 -new -subj /CN=HSM -force_pubkey hsm.pub -CA ca.pem -CAkey ca.key -set_serial 7 -days 365 -out hsm.pem \
		-extfile <(echo basicConstraints=critical,CA:true)
	chancery issuer create hsm --object 'pkcs11:id=%07' --public-key hsm.pem --no-crl "${why[@]}"
	chancery issuer show hsm | grep 'provenance: *adopted'
	issue hsm below
	verify hsm ca.pem below.pem
	chancery cert revoke hsm.pem --ca-cert --reason certificateHold
	refused 'hsm cannot issue' issue hsm held
	chancery cert release hsm.pem --ca-cert
}

create_office() {
	chancery issuer create office --node n1 "${why[@]}" 2>&1 >/dev/null | grep 'warning: .* only on node n1'
	chancery issuer show office --roots old-root.pem
	issue office app
}

check_cross_signing() {
	verify office old-root.pem app.pem
}

check_both_roots() {
	cp app.pem crossed.pem
	# Why step 2 adds the new root first: PostgreSQL's JDBC driver looks for this issuer in the server's list.
	test "$(awk '/BEGIN/{last=""} {last=last $0 "\n"} END{printf "%s", last}' app.pem | openssl x509 -noout -issuer_hash)" = \
		"$(openssl x509 -in new-root.pem -noout -subject_hash)"
	issue office forgotten
	awk '/BEGIN/{n++} n==2' app.pem >issuer.pem
	for root in old-root.pem new-root.pem; do
		verify office $root app.pem
		openssl verify -x509_strict -verify_depth 2 -CAfile $root -untrusted app.pem app.pem
		ocsp $root issuer.pem app.pem good
	done
}

check_move() {
	verify office new-root.pem app.pem
	verify office new-root.pem crossed.pem
	verify office old-root.pem crossed.pem
	chancery key revoke office-root --reason superseded --distrust --plan 2>&1 | grep '1, including forgotten.test'
}

check_retirement() {
	refused 'certificate revoked' verify office new-root.pem crossed.pem
	refused 'is unverifiable' chancery cert status forgotten.pem
	chancery cert list --status late | grep forgotten.test
	chancery cert renew forgotten.pem --key-file forgotten.key
	verify office new-root.pem forgotten.pem
	verify office new-root.pem app.pem
	chancery issuer show office --roots roots.pem
	cmp roots.pem new-root.pem
	refused 'is revoked' chancery cert status "$(chancery issuer show office-root -o json | jq -r '.cross_certificates[0].serial')"
	chancery cert status app.pem
}

# n1 held the old root. What it issued with shared keys can be revoked without it.
check_node_loss() {
	chancery key wait office --for published
	chancery rotation skip office --gate activate --comment test
	chancery key wait office
	issue office last
	chancery node remove n1 --lost --plan -o json >plan.json
	jq -e '[.loss.issuers[] | select(.issuer == "legacy" or (.issuer | startswith("office-root")) or .version == 2)] == []' plan.json
	chancery dev kill n1
	verify office new-root.pem last.pem
	eventually chancery cert revoke last.pem --reason superseded
	chancery cert revoke new.pem --reason superseded
	refused 'certificate revoked' verify office new-root.pem last.pem
	refused 'certificate revoked' verify legacy ca.pem new.pem
}
