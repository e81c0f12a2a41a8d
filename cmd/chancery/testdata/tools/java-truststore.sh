# Java trusts the roots in our trust stores, and in those that we have edited.
cd "$(mktemp -d "$PWD/XXXX")"
echo secret >pw
chancery cert issue 127.0.0.1 --issuer corp --out server.p12 --password-file pw --alias tomcat --root-out issued.p12
keytool -list -keystore server.p12 -storepass secret | grep '^tomcat,.*PrivateKeyEntry'
chancery issuer show corp --roots shown.p12
keytool -list -keystore shown.p12 </dev/null | grep '^root-.*trustedCertEntry'

cat >Handshake.java <<'END'
import javax.net.ssl.*;

public class Handshake {
    public static void main(String[] args) throws Exception {
        var server = SSLServerSocketFactory.getDefault().createServerSocket(0, 1, java.net.InetAddress.getLoopbackAddress());
        var thread = new Thread(() -> {
            try (var peer = server.accept()) {
                peer.getOutputStream().write(42);
            } catch (java.io.IOException e) {
                e.printStackTrace();
            }
        });
        thread.setDaemon(true);
        thread.start();
        try (var client = (SSLSocket) SSLSocketFactory.getDefault().createSocket("127.0.0.1", server.getLocalPort())) {
            var parameters = client.getSSLParameters();
            parameters.setEndpointIdentificationAlgorithm("HTTPS");
            client.setSSLParameters(parameters);
            System.exit(client.getInputStream().read() == 42 ? 0 : 1);
        }
    }
}
END
javac Handshake.java
handshake() { java -Djavax.net.ssl.keyStore=server.p12 -Djavax.net.ssl.keyStorePassword=secret "$@" Handshake; }
handshake 2>error && exit 1
grep 'unable to find valid certification path' error
handshake -Djavax.net.ssl.trustStore=issued.p12
handshake -Djavax.net.ssl.trustStore=shown.p12
handshake -Djavax.net.ssl.trustStore=shown.p12 -Djavax.net.ssl.trustStorePassword=any

chancery issuer show corp --roots "Ann's trust.JKS"
handshake -Djavax.net.ssl.trustStore="Ann's trust.JKS"

# Each node has its own CA.
chancery cluster ca --out 'node CAs.truststore'
keytool -list -keystore 'node CAs.truststore' -storepass changeit >entries
[[ $(grep -c trustedCertEntry entries) == $(chancery cluster ca | grep -c BEGIN) ]]

chancery cert issue 127.0.0.1 --issuer corp --out app.jks --password-file pw
chancery cert renew app.jks --password-file pw
handshake -Djavax.net.ssl.trustStore=shown.p12 -Djavax.net.ssl.keyStore=app.jks

# keytool's own trust stores keep their type, their password and their entries.
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout partner.key -subj /CN=partner -out partner.pem
for type in JKS PKCS12; do
	keytool -importcert -noprompt -alias partner -file partner.pem -storetype $type -keystore own.$type -storepass changeit
	chancery issuer show corp --roots own.$type
	keytool -list -keystore own.$type -storepass changeit >entries
	grep "type: $type" entries
	grep '^partner,.*trustedCertEntry' entries
	handshake -Djavax.net.ssl.trustStore=own.$type -Djavax.net.ssl.trustStorePassword=changeit
done
