# jarsigner and apksigner sign with their default hashes. BIN has the JDK, and MODULE is p11-kit's client.
cd "$(mktemp -d "$PWD/XXXX")"
printf 'name = chancery\nlibrary = %s\n' "$MODULE" >java.cfg
"$BIN/keytool" -importcert -noprompt -file ../root.pem -keystore roots.p12 -storepass changeit
apksigner() { "$BIN/java" -jar /usr/share/java/apksigner.jar "$@"; }

# The smallest binary manifest: an empty string pool and no elements.
printf '\x03\x00\x08\x00\x24\x00\x00\x00\x01\x00\x1c\x00\x1c\x00\x00\x00' >AndroidManifest.xml
head -c 20 /dev/zero >>AndroidManifest.xml
"$BIN/jar" --create --no-manifest --file a.apk AndroidManifest.xml

for key in rsa ec imported; do (
	eval "$(chancery agent --pkcs11 $key)"
	trap 'cat "$(dirname "${P11_KIT_SERVER_ADDRESS#unix:path=}")/log"; kill $P11_KIT_SERVER_PID' EXIT
	cp ../a.jar .
	"$BIN/jarsigner" -keystore NONE -storetype PKCS11 -storepass '' -addprovider SunPKCS11 -providerArg java.cfg a.jar $key
	"$BIN/jarsigner" -verify -keystore roots.p12 -storepass changeit a.jar >verified
	grep -x 'jar verified.' verified
	[[ $key != imported ]] && grep 'chain is invalid' verified && exit 1

	echo "security.provider.13=SunPKCS11 $PWD/java.cfg" >java.security
	JAVA_TOOL_OPTIONS=-Djava.security.properties=java.security \
		apksigner sign --ks NONE --ks-type PKCS11 --ks-pass pass: --min-sdk-version 24 --out signed.apk a.apk
	apksigner verify --min-sdk-version 24 --verbose --print-certs signed.apk >$key.signer
	grep 'v2.*true' $key.signer
); done
grep "$(openssl x509 -in ../android.pem -outform der | sha256sum | cut -c1-64)" imported.signer
