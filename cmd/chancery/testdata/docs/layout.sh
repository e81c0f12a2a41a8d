# Sourced by the guides that use the directory prod of the installation guide. On the installed
# package, it exists already; see ../runbooks/guides.sh.

if [[ ! -e prod ]]; then
	mkdir prod
	cp "$CHANCERY_CA" prod/root.pem # what verifies the nodes
	openssl genrsa 2048 | openssl pkey -pubout -out prod/escrow.pub
fi
cp prod/root.pem root.pem # the copy on a server
