#!/bin/bash
# Writes key files into the current directory with the tools that users export them with.
# A file named X-* contains the key whose public half is X.pub.
set -eu
pw=hunter22
out=(-passout "pass:$pw")
ec=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)

openssl req -x509 "${ec[@]}" -keyout root.key -out root.crt -subj /CN=root
openssl req -x509 "${ec[@]}" -keyout ec-pkcs8.pem -out ec.crt -subj /CN=ec -CA root.crt -CAkey root.key
openssl req -x509 -newkey rsa:2048 -nodes -keyout rsa-pkcs8.pem -out rsa.crt -subj /CN=rsa -CA ec.crt -CAkey ec-pkcs8.pem
openssl req -x509 -key ec-pkcs8.pem -out renewed.crt -subj /CN=ec
openssl genpkey -algorithm ed25519 -out ed-pkcs8.pem
for k in ec rsa ed; do
	openssl pkey -in $k-pkcs8.pem -pubout -out $k.pub
	openssl pkey -in $k-pkcs8.pem -outform der -out $k-plain.der
	openssl pkey -in $k-pkcs8.pem -aes256 "${out[@]}" -out $k-encrypted.pem
done
for k in ec rsa; do
	openssl pkey -in $k-pkcs8.pem -traditional -out $k-traditional.pem
	openssl pkey -in $k-pkcs8.pem -traditional -des3 "${out[@]}" -out $k-encrypted-legacy.pem
done
pkcs8=(openssl pkcs8 -topk8 -in ec-pkcs8.pem "${out[@]}")
"${pkcs8[@]}" -v2 des3 -v2prf hmacWithSHA1 -outform der -out ec-encrypted-des3.der
"${pkcs8[@]}" -scrypt -out ec-encrypted-scrypt.pem
"${pkcs8[@]}" -v1 PBE-SHA1-3DES -out pbes1.pem
cat root.crt rsa.crt rsa-encrypted-legacy.pem ec.crt root.crt >rsa-encrypted-chain.pem

ssh-keygen -q -t ed25519 -N '' -f ssh
cp ssh ssh-plain.pem
ssh-keygen -q -p -a 1 -N $pw -f ssh
cp ssh ssh-encrypted.pem

cat root.crt ec.crt >issuers.crt
pkcs12=(openssl pkcs12 -export -in rsa.crt -inkey rsa-pkcs8.pem -certfile issuers.crt)
"${pkcs12[@]}" "${out[@]}" -out rsa-encrypted-chain.p12
"${pkcs12[@]}" "${out[@]}" -legacy -out rsa-encrypted-chain-rc2.p12
"${pkcs12[@]}" "${out[@]}" -legacy -descert -LMK -keysig -CSP 'Microsoft Software Key Storage Provider' -out rsa-encrypted-chain-windows.p12
"${pkcs12[@]}" -passout pass: -out rsa-chain-empty-password.p12
"${pkcs12[@]}" "${out[@]}" -nokeys -out nokey.p12
"${pkcs12[@]}" "${out[@]}" -nomac -out nomac.p12
"${pkcs12[@]}" "${out[@]}" -macalg sha384 -out sha384.p12
openssl pkcs12 -export -inkey rsa-pkcs8.pem "${out[@]}" -nocerts -out nocert.p12

cat ec-pkcs8.pem rsa-encrypted.pem >two.pem
cat ec-pkcs8.pem root.crt >mismatch.pem
cat ec-pkcs8.pem ec.crt renewed.crt >renewed.pem
cat root.crt rsa.crt >gap.crt
head -c 500 rsa-encrypted-chain.p12 >truncated.p12
: >empty
