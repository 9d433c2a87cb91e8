# Defines the .deb and .rpm packages. build.sh populates ROOT and sets the variables.
name: klatch
arch: ${ARCH}
version: ${PACKAGE_VERSION}
version_schema: none
section: net
maintainer: The klatch project <klatch@localhost>
description: |
  Sessions and a shared cache for the servers behind a load balancer.
  Any node can serve any request, and any node may fail.
license: Apache-2.0
recommends: [ca-certificates]
contents:
  - src: ${ROOT}/usr
    dst: /usr
    type: tree
    expand: true
  - src: ${ROOT}/usr/share/zsh/site-functions/_klatch # Debian's zsh completion directory
    dst: /usr/share/zsh/vendor-completions/_klatch
    packager: deb
    expand: true
  - src: deploy/package/klatch.yaml
    dst: /etc/klatch/klatch.yaml
    type: config|noreplace
    file_info: {mode: 0644}
scripts:
  postinstall: deploy/package/postinstall.sh
  preremove: deploy/package/preremove.sh
  postremove: deploy/package/postremove.sh
# Dependencies of the maintainer scripts. Unlike rpmbuild, nfpm does not detect them.
overrides:
  deb:
    depends: [passwd]
  rpm:
    depends: [/bin/sh]
rpm:
  requires:
    post: [/bin/sh, /usr/sbin/useradd, /usr/bin/getent, /usr/bin/install]
  buildhost: localhost
  group: System Environment/Daemons
