# scan --all names exactly the trusted keys among those that OpenSSL, ssh-keygen, git and zip have stored.
# OpenSSL computes the expected hashes, and serves the certificate and the JWKS.
mkdir -p repo/testdata prod/ssh prod/tls keys www
cd keys
key() { openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out "$1.key"; }
root() { key "$1" && openssl req -x509 -key "$1.key" -subj "/CN=${2:-$1}" -days 30 -out "$1.pem"; }
leaf() {
	key "$1"
	openssl req -new -key "$1.key" -subj "/CN=$1" | openssl x509 -req -CA "$2.pem" -CAkey "$2.key" -days 30 "${@:3}" -out "$1.pem"
}
login() { ssh-keygen -q -t ecdsa -m PKCS8 -N '' -C '' -f "$1.key"; }
root corp
root lookalike corp
root web
for name in jwt cosign own; do key $name; done
leaf client corp
leaf expired corp -days -1
leaf forged lookalike
leaf sha1 corp -sha1
leaf forged-sha1 lookalike -sha1
for name in deploy sshca certified lapsed commented banned; do login $name; done
ssh-keygen -q -s sshca.key -I ops -n ops -V +1d certified.key.pub
ssh-keygen -q -s sshca.key -I ops -n ops -V -2d:-1d lapsed.key.pub
ssh-keygen -q -t ed25519 -N '' -f native
ssh-keygen -q -t ed25519 -N 'not known' -f locked
openssl dsaparam -genkey -noout 1024 | openssl dsa -out dsa.key
for n in $(seq 20); do
	root "test$n"
	cp "test$n".{key,pem} ../repo/testdata
done

cd ../repo
commit() { git add . && git -c user.name=dev -c user.email=dev@example.com commit -qm "$1"; }
git init -q
cp ../keys/deploy.key .
commit 'add a key'
rm deploy.key
commit 'remove the key'
git gc -q
echo "key: $(base64 -w0 ../keys/jwt.key)" >secret.yaml
zip -qj app.jar ../keys/web.key
tar czf ci.tgz -C ../keys cosign.key native
openssl pkcs12 -export -inkey ../keys/client.key -in ../keys/client.pem -passout pass:changeit -out client.p12
cp ../keys/{expired,forged,forged-sha1}.{key,pem} ../keys/{certified,lapsed}.key{,-cert.pub} ../keys/{commented,banned}.key .

# The history of a trusted source gives no trust, in a directory or in an archive.
cd ../prod
git init -q
cp ../keys/test1.pem .
commit 'trust a key'
rm test1.pem
commit 'distrust the key'
tar czf backup.tgz .git
cd ..
cp keys/corp.pem keys/own.key prod/tls
openssl pkey -in keys/cosign.key -pubout -out prod/cosign.pub
cat >prod/ssh/authorized_keys <<END
restrict $(cat keys/deploy.key.pub)
cert-authority $(cat keys/sshca.key.pub)
# $(cat keys/commented.key.pub)
$(cat keys/native.pub keys/locked.pub)
END
echo "@revoked * $(cat keys/banned.key.pub)" >prod/ssh/known_hosts

b64url() { openssl base64 -A | tr '+/' '-_' | tr -d =; }
openssl pkey -in keys/jwt.key -pubout -outform der | tail -c 64 >point
jq -n --arg x "$(head -c 32 point | b64url)" --arg y "$(tail -c 32 point | b64url)" '{keys: [{kty: "EC", crv: "P-256", $x, $y}]}' >www/jwks.json
openssl req -x509 -key keys/own.key -subj /CN=id -addext subjectAltName=IP:127.0.0.1 -out id.pem
(cd www && exec openssl s_server -quiet -WWW -accept 127.0.0.1:8454 -cert ../id.pem -key ../keys/own.key) &>/dev/null </dev/null &
servers=($!)
openssl s_server -quiet -www -accept 127.0.0.1:8453 -cert keys/web.pem -key keys/web.key -cert_chain keys/test2.pem &>/dev/null </dev/null &
servers+=($!)
trap 'kill "${servers[@]}"' EXIT
for url in https://127.0.0.1:8453 https://127.0.0.1:8454/jwks.json; do
	curl -fsSk --retry 60 --retry-connrefused --retry-delay 1 -o /dev/null $url
done

# scan CODE ARGUMENT... writes all.json, and checks the exit code.
scan() {
	local code=0
	SSL_CERT_FILE=id.pem chancery scan --all --leaked -o json --trusted prod --trusted tls://127.0.0.1:8453 \
		--trusted https://127.0.0.1:8454/jwks.json "${@:2}" >all.json || code=$?
	test $code = "$1"
}
# has STATUS NAME... checks the status of keys.
has() {
	local name hash
	for name in "${@:2}"; do
		hash=$(openssl pkey -in "keys/$name.key" -pubout -outform der | openssl sha256 -r | cut -c1-64)
		test "$(jq -r --arg hash "$hash" '.keys[] | select(.spki_sha256 == $hash) | .status' all.json)" = "$1"
	done
}

scan 5 --offline repo
has exposed deploy jwt web cosign client certified
has private expired forged forged-sha1 lapsed banned commented test1 test2
has trusted own corp sshca
jq -e --arg print "$(ssh-keygen -lf keys/native.pub | cut -d' ' -f2)" 'any(.keys[]; .ssh_fingerprint == $print and .status == "exposed")' all.json
jq -e '([.keys[] | select(.status == "exposed")] | length) == 7 and .skipped == []' all.json
grep -F "$(sed -n 3p keys/jwt.key)" all.json && exit 1
scan 0 --offline repo/testdata

# What cannot be checked is never reported as safe.
scan 1 --offline keys/dsa.key
scan 1 --offline keys/locked
scan 1 --offline keys/sha1.key keys/sha1.pem

chancery key import releases --purpose artifact --file keys/cosign.key --owner ops@example.com --reason releases
scan 5 repo
has '' cosign
jq -e 'any(.items[]; .owner == "ops@example.com" and .kind == "private_key")' all.json
