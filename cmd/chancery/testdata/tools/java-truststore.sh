# Java trusts the roots in our trust stores, and in those that the commands in our warnings create.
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

convert() { eval "$(sed -n 's/.*to convert this file, run: //p' warning)"; }
chancery issuer show corp --roots "Ann's trust.JKS" 2>warning
convert
handshake -Djavax.net.ssl.trustStore="Ann's trust-converted.JKS"

# Each node has its own CA, and keytool imports only one certificate at a time.
chancery cluster ca --out 'node CAs.truststore' 2>warning
convert
keytool -list -keystore 'node CAs-converted.truststore' -storepass changeit >entries
[[ $(grep -c trustedCertEntry entries) == $(grep -c BEGIN 'node CAs.truststore') ]]

chancery cert issue 127.0.0.1 --issuer corp --out app.jks --key-out app.key 2>warning
eval "$(sed -n 's/.*to convert this file, run: //p' warning) -passout file:pw"
chancery cert renew app-converted.p12 --password-file pw
handshake -Djavax.net.ssl.trustStore=shown.p12 -Djavax.net.ssl.keyStore=app-converted.p12
