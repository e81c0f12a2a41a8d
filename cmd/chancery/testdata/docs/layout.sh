# Sourced by the guides that also run on the installed package; see ../runbooks/guides.sh. There, it
# gives production values to the two variables of make dev that the guides use. They are not exported,
# so chancery itself keeps using the admin's context.

if [[ -z ${DEV:-} ]]; then
	CHANCERY_PUBLIC=http://pki.example.com:7601
	CHANCERY_CA=$PWD/root.pem
	cp prod/root.pem root.pem # the copy on a server
fi
