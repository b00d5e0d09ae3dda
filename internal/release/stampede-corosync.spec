# internal/release/build gives the version, the directory tree with the files, the directory with the scripts, and the
# version of the C library that the libraries need.
Name: stampede-corosync
Version: %{version_}
Release: 1
Summary: Stampede in place of Corosync, for Pacemaker and other programs
Group: System Environment/Daemons
Packager: The authors of Stampede
License: Apache-2.0
Requires: stampede >= %{version}, corosync >= 3, glibc >= %{libc}
# The package must not count as a provider of Corosync's libraries, or it would be installed in their place.
AutoReqProv: no
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

%description
With this package, corosync.service runs Stampede, and programs load
Stampede's libraries in place of Corosync's. No file of Corosync is changed.

%install
cp -a %{tree}/. %{buildroot}

%pre
%include %{scripts}/preinst
%post
/sbin/ldconfig
%include %{scripts}/reload
%preun
%include %{scripts}/prerm
%postun
/sbin/ldconfig
%include %{scripts}/reload

%files
%config /etc/ld.so.conf.d/00-stampede-corosync.conf
/usr/lib/systemd/system/*.d
/usr/lib64/stampede-corosync
%license /usr/share/licenses/stampede-corosync

%changelog
* %(LC_ALL=C date -u -d "@${SOURCE_DATE_EPOCH:-$(date +%%s)}" '+%%a %%b %%d %%Y') The authors of Stampede <stampede@localhost> - %{version}-%{release}
- See CHANGELOG.md in /usr/share/doc/stampede.
