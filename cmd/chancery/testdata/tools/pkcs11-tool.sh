# A pinned agent signs with its node's key pair and with every hash that the key policy allows.
cd "$(mktemp -d "$PWD/XXXX")"
policy() { echo "{\"hashes\": [$1]}" >policy.json && chancery key policy set ec --policy policy.json; }
sign() {
	"$BIN/openssl" dgst "-$1" -binary -out digest ../a.txt
	pkcs11-tool --module "$MODULE" --sign --mechanism ECDSA --signature-format openssl -i digest -o sig
}

chancery key show ec -o json | jq -r '.versions[0].instances[] | select(.node == "n3").pem' >n3.pub
eval "$(chancery agent --pkcs11 'ec?node=n3')"
log=$(dirname "${P11_KIT_SERVER_ADDRESS#unix:path=}")/log
trap 'cat "$log"; kill $P11_KIT_SERVER_PID' EXIT
for hash in SHA256 SHA384 SHA512; do
	sign $hash
	"$BIN/openssl" dgst -$hash -verify n3.pub -signature sig ../a.txt
done

policy '"SHA-384"'
sign SHA384
sign SHA256 && exit 1
grep 'not SHA-256' "$log"
policy ''

chancery agent --pkcs11 'ec?node=n9' 2>error && exit 1
grep 'node n9 has no key pair' error
