# internal/release/build gives the version, the directory tree with the files, and the directory with the scripts.
Name: stampede
Version: %{version_}
Release: 1
Summary: Ordered messages between the machines of one network
Group: System Environment/Daemons
Packager: The authors of Stampede
License: Apache-2.0 AND BSD-3-Clause AND MIT
Requires(post): /usr/sbin/groupadd /usr/sbin/useradd
Requires(postun): /usr/sbin/userdel
AutoReqProv: no
%global debug_package %{nil}
%global __os_install_post %{nil}
%global _build_id_links none

%description
Programs on many machines receive the same messages in the same order
(extended virtual synchrony). This package has the daemon, and the commands
to use, examine and measure it.

%install
cp -a %{tree}/. %{buildroot}

%post
%include %{scripts}/postinst
%preun
%include %{scripts}/prerm
%postun
%include %{scripts}/postrm

%files
%dir /etc/stampede
%config(noreplace) /etc/stampede/stampede.toml
/usr/bin/stampede
/usr/lib/systemd/system/stampede.*
/usr/share/bash-completion/completions/stampede
/usr/share/doc/stampede
%dir /usr/share/fish
/usr/share/fish/vendor_completions.d
%license /usr/share/licenses/stampede
/usr/share/man/man1/stampede*
/usr/share/zsh/site-functions

%changelog
* %(LC_ALL=C date -u -d "@${SOURCE_DATE_EPOCH:-$(date +%%s)}" '+%%a %%b %%d %%Y') The authors of Stampede <stampede@localhost> - %{version}-%{release}
- See CHANGELOG.md in /usr/share/doc/stampede.
