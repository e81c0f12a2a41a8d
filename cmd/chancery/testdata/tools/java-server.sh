# A Java TLS server starts from a PKCS#12 file, also after its renewal.
cd "$(mktemp -d "$PWD/XXXX")"
echo 'a password' >pw
chancery cert issue --issuer corp --dns app.corp.test --out app.p12 --password-file pw
cat >Server.java <<'END'
public class Server {
    public static void main(String[] args) throws Exception {
        var server = javax.net.ssl.SSLServerSocketFactory.getDefault().createServerSocket(8444);
        java.nio.file.Files.createFile(java.nio.file.Path.of("listening"));
        try (var client = server.accept()) {
            client.getOutputStream().write("hello from Java\n".getBytes());
        }
    }
}
END
"$BIN/javac" Server.java
keystore() { "$BIN/keytool" -keystore app.p12 -storepass 'a password' -noprompt "$@"; }
keystore -changealias -alias 1 -destalias tomcat
keystore -importcert -alias corp-root -file ../root.pem
keystore -genseckey -alias data -keyalg AES -keysize 256
for _ in issued renewed; do
	"$BIN/openssl" pkcs12 -in app.p12 -passin file:pw -noout
	rm -f listening
	timeout 120 "$BIN/java" -Djavax.net.ssl.keyStore=app.p12 -Djavax.net.ssl.keyStorePassword='a password' Server &
	until [[ -e listening ]]; do kill -0 $! && sleep 0.1 || exit 1; done
	"$BIN/openssl" s_client -quiet -connect 127.0.0.1:8444 -CAfile ../root.pem -verify_hostname app.corp.test -verify_return_error </dev/null | grep 'hello from Java'
	wait $!
	chancery cert renew app.p12 --password-file pw
done
keystore -list >entries
grep '^tomcat,.*PrivateKeyEntry' entries
grep '^corp-root,.*trustedCertEntry' entries
grep '^data,.*SecretKeyEntry' entries
