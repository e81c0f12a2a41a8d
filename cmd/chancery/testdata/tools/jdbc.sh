# PostgreSQL's JDBC driver logs in with the files of cert issue, also after their renewal.
# The server refuses to run as root, and its user cannot enter the test's directory.
work=$(mktemp -d /tmp/chancery-jdbc.XXXXXX)
cd "$work"
bin=$(printf '%s\n' /usr/lib/postgresql/*/bin | sort -V | tail -1)
as_postgres() { runuser -u postgres -- "$bin/$1" -D "$work/data" "${@:2}"; }
trap 'as_postgres pg_ctl stop -m immediate || true; rm -rf "$work"' EXIT

chancery cert issue 127.0.0.1 --issuer corp --out server.pem --key-out server.key --root-out root.pem
chown postgres . server.key
as_postgres initdb --no-sync --username appuser
cat >data/postgresql.conf <<END
listen_addresses = '127.0.0.1'
port = 5544
unix_socket_directories = '$work'
fsync = off
ssl = on
ssl_cert_file = '$work/server.pem'
ssl_key_file = '$work/server.key'
ssl_ca_file = '$work/root.pem'
END
echo 'hostssl all all 127.0.0.1/32 cert' >data/pg_hba.conf
as_postgres pg_ctl start --wait --timeout 600 --log "$work/log"

cat >Login.java <<'END'
public class Login {
    public static void main(String[] args) throws Exception {
        var url = "jdbc:postgresql://127.0.0.1:5544/postgres?user=appuser&sslmode=verify-full&sslrootcert=root.pem&" + args[0];
        try (var connection = java.sql.DriverManager.getConnection(url)) {
            var row = connection.createStatement().executeQuery("select client_serial from pg_stat_ssl where pid = pg_backend_pid()");
            row.next();
            System.out.println(row.getBigDecimal(1).toBigInteger().toString(16));
        }
    }
}
END
javac Login.java
login() { java -cp /usr/share/java/postgresql.jar:. Login "$1"; }

# logs_in_with PARAMETERS COMMAND... checks that the server sees the certificate that the command wrote.
logs_in_with() {
	local issued seen
	issued=$("${@:2}" -o json | jq -er .serial)
	seen=$(login "$1")
	[[ $issued =~ ^0*$seen$ ]]
}

echo secret >pw
issue=(chancery cert issue --issuer corp --profile client --cn appuser)
for type in P-256 RSA-3072; do
	keystore="sslkey=$type.p12&sslpassword=secret"
	logs_in_with "$keystore" "${issue[@]}" --key-type $type --out $type.p12 --password-file pw --alias user
	logs_in_with "$keystore" chancery cert renew $type.p12 --password-file pw
	logs_in_with "$keystore" chancery cert renew $type.p12 --password-file pw --new-key

	files="sslcert=$type.pem&sslkey=$type.pk8"
	logs_in_with "$files" "${issue[@]}" --key-type $type --out $type.pem --key-out $type.pk8
	logs_in_with "$files" chancery cert renew $type.pem
	logs_in_with "$files" chancery cert renew $type.pem --new-key
done

# The driver needs the alias.
"${issue[@]}" --out unnamed.p12 --password-file pw
login 'sslkey=unnamed.p12&sslpassword=secret' 2>error && exit 1
grep 'requires a valid client certificate' error
