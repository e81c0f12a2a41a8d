echo hunter22 >password
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout installer.key -out installer.crt \
	-subj /CN=installer -addext basicConstraints=CA:false -addext extendedKeyUsage=codeSigning
openssl pkcs12 -export -legacy -in installer.crt -inkey installer.key -passout file:password -out installer.pfx
openssl pkey -in installer.key -pubout -out installer.pub

# signs_on_n3 KEY PUBLIC-KEY-FILE
signs_on_n3() {
	chancery sign "$1" --in "$2" --out signature --addr "$N3" &&
		openssl dgst -sha256 -verify "$2" -signature signature "$2"
}
