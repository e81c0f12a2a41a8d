# An easy-rsa root. check_finally covers signed changes, approvals, a node down and a restore.
. "$TESTDATA/migrate.sh"
export EASYRSA_BATCH=1
cp -r /usr/share/easy-rsa/. .
./easyrsa init-pki
./easyrsa build-ca nopass
cp pki/ca.crt root.pem
cp pki/ca.crt issuer.pem
easyrsa_issue() {
	./easyrsa build-server-full "$1" nopass
	cp "pki/issued/$1.crt" "$1.pem"
	cp "pki/private/$1.key" "$1.key"
}
for name in server kept serial retired; do easyrsa_issue $name; done
./easyrsa build-client-full laptop nopass
cp pki/issued/laptop.crt laptop.pem
cp pki/private/laptop.key laptop.key
./easyrsa revoke retired keyCompromise

check_import() {
	check_statuses
	crl_entry served.crl retired.pem | grep 'Key Compromise'
	check_client_renewal
	check_proxy
}

# The guide's nginx server answers at the old CA's URLs.
check_proxy() {
	local kid old=http://127.0.0.1
	kid=$(basename "$(chancery issuer show legacy -o json | jq -r '.instances[0].crl_url')" .crl)
	openssl x509 -in root.pem -outform der -out legacy-ca.der
	{
		echo "daemon off; master_process off; pid $PWD/nginx.pid; events {} http { access_log off;"
		reference_block nginx | sed "s|KID|$kid|; s|http://pki[a-z.]*:7601|$public|; s|/etc/nginx|$PWD|"
		echo '}'
	} >nginx.conf
	PATH=$PATH:/usr/sbin nginx -e "$PWD/nginx.log" -c "$PWD/nginx.conf" >nginx.out 2>&1 &
	eventually curl -fsS $old/ca.crt -o served-ca.der
	cmp served-ca.der legacy-ca.der
	curl -fsS $old/ca.crl | openssl crl -inform der -out old-url.crl
	refused 'certificate revoked' openssl verify -crl_check -CRLfile old-url.crl -CAfile root.pem retired.pem
	ocsp_says $old/ocsp retired.pem revoked
	ocsp_says $old/ocsp kept.pem good
}

# A default client certificate has an RSA-2048 key. Both options of the reference page work.
check_client_renewal() {
	refused 'hint: .*new key.*profile whose keys include RSA-2048' chancery cert renew laptop.pem --key-file laptop.key
	chancery cert issue --issuer legacy --profile client --cn laptop --out rekeyed.pem --key-out rekeyed.key
	eval "$(reference_block bash)"
	if cmp -s laptop.pem pki/issued/laptop.crt; then return 1; fi
	for cert in laptop.pem rekeyed.pem; do
		openssl verify -purpose sslclient -CAfile root.pem $cert
		openssl x509 -in $cert -noout -subject | grep 'CN *= *laptop$'
	done
}

# check_signing CA runs the reference page's command for a migration without the key.
check_signing() {
	local name=below-${1,,}
	chancery issuer create "$name" --external --custody shared --escrow escrow.pub "${why[@]}"
	chancery issuer csr "$name" >sub-ca.csr
	eval "$(signing_command "$1")"
	chancery issuer import "$name" --file sub-ca.pem
	rm -f below.pem below.key
	check_intermediate "$name"
}

# A tenant's admin signs the import, and one proposal covers it.
check_governed_import() {
	for name in tenant dana; do ssh-keygen -q -t ed25519 -N '' -f $name; done
	chancery principal add tenant --ssh-key tenant.pub --role admin:legacy
	chancery principal add dana --ssh-key dana.pub --role approver
	chancery cluster set signed_changes=required
	jq -n '{approvals: [{verb: ("issuer.write", "principal.write", "cluster.write"), needs: 1, approvers: ["dana"]}]}' >rules.json
	chancery cluster set --file rules.json
	local as=(env -u CHANCERY_CERT -u CHANCERY_CERT_KEY chancery) code proposal
	for name in tenant dana; do
		"${as[@]}" login --ssh-key $name --out login.token
		mv login.token $name.token # login stores the signing key for the original path only
	done
	easyrsa_issue late
	easyrsa_issue gone
	./easyrsa revoke gone superseded
	./easyrsa gen-crl
	chancery dev kill n3 --dir "$DEV"
	local import=("${as[@]}" cert import --issuer legacy --crl pki/crl.pem pki/issued pki/revoked/certs_by_serial --token-file tenant.token)
	eventually refused 'bearer token' "${import[@]}"
	chancery issuer show legacy -o json | check_json '.imported.crl.entries == 1'
	for _ in 1 2; do
		code=0
		"${import[@]}" --sign-as tenant || code=$?
		((code == 6))
	done
	proposal=$(chancery proposal list -o name)
	chancery proposal show "$proposal" | grep "$("${import[@]}" --sign-as tenant --plan -o json | jq -r .certificates_sha256)"
	refused 'no record' chancery cert show late.pem
	"${as[@]}" proposal approve "$proposal" --ssh-key dana --token-file dana.token
	"${as[@]}" wait "$(chancery proposal show "$proposal" -o json | jq -r .request_id)" --for approved --token-file tenant.token
	"${import[@]}" --sign-as tenant
	eventually has_status late.pem good
	has_status gone.pem revoked
	chancery cert revoke "$(serial_of late.pem)" --reason certificateHold
	has_status late.pem revoked
	chancery cert release "$(serial_of late.pem)"
	has_status late.pem good
}

check_restore() {
	chancery cert list --issuer legacy -o json | jq '[.items[] | select(.imported)]' >before.json
	chancery snapshot save state.snap
	for node in n1 n2; do chancery dev kill $node --dir "$DEV"; done
	rm -r "$DEV/n1/data"
	chancery restore state.snap --config "$DEV/n1/chancery.toml" --sign-as "$CHANCERY_CERT_KEY" --nothing-withdrawn
	chancery dev start n1 --dir "$DEV"
	export CHANCERY_ADDRS=${CHANCERY_ADDRS%%,*} CHANCERY_CA=$PWD/restored-ca.pem
	chancery cluster ca --config "$DEV/n1/chancery.toml" --out restored-ca.pem
	eventually has_status kept.pem good
	has_status retired.pem revoked
	has_status server.pem revoked
	chancery cert list --issuer legacy -o json | jq '[.items[] | select(.imported)]' | diff before.json -
	chancery cert revoke "$(serial_of kept.pem)" --reason superseded
	has_status kept.pem revoked
}

check_finally() {
	check_signing easy-rsa
	mkdir private
	cp pki/private/ca.key private/cakey.pem
	cp pki/ca.crt cacert.pem
	check_signing OpenSSL
	check_governed_import
	check_restore
}
