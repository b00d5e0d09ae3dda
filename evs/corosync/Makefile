# Builds and installs the libraries for programs that were written for Corosync. `make libcpg`,
# `make install-libcpg` and `make uninstall-libcpg` in the top directory use this file.
#
#   make            the libraries in build/lib
#   make install    DESTDIR= PREFIX=/usr/local LIBDIR= INCLUDEDIR=
#   make clean
#
# B is the directory for the results, and SANITIZE a list for -fsanitize. The files are installed in
# subdirectories named stampede-corosync, where they do not replace those of Corosync.

CC         ?= cc
CFLAGS     ?= -O2 -g
PREFIX     ?= /usr/local
LIBDIR     ?= $(PREFIX)/lib
INCLUDEDIR ?= $(PREFIX)/include
DESTDIR    ?=
B          ?= build

HERE   := $(patsubst %/,%,$(dir $(lastword $(MAKEFILE_LIST))))
LIBEVS := $(HERE)/../libevs

# The release of Corosync whose interface this is. Builds of programs ask pkg-config for it.
INTERFACE := 3.1.7

# Each library has a version for its SONAME, and one node for the versions of its symbols.
services := cpg quorum votequorum cmap cfg
names    := $(services) corosync_common
so.cpg             := 4
so.quorum          := 5
so.votequorum      := 8
so.cmap            := 4
so.cfg             := 7
so.corosync_common := 4
node.cpg           := COROSYNC_CPG_1.0
node.quorum        := COROSYNC_QUORUM_1.0
node.votequorum    := COROSYNC_VOTEQUORUM_1.0
node.cmap          := COROSYNC_CMAP_1.0
node.cfg           := COROSYNC_CFG_0.82

# -fexceptions: C++ exceptions of callbacks, and the cancellation of a thread, pass through a dispatch.
flags := -std=gnu11 -D_GNU_SOURCE -I$(HERE)/include -I$(LIBEVS)/include -iquote $(LIBEVS)/core \
	-fPIC -fvisibility=hidden -fexceptions -pthread -Wall -Wextra -Werror
ifdef SANITIZE
flags += -fsanitize=$(SANITIZE) -fno-omit-frame-pointer
else
nodefs := -Wl,-z,defs
endif

core    := $(patsubst $(LIBEVS)/%.c,$(B)/%.o,$(wildcard $(LIBEVS)/core/*.c))
headers := $(wildcard $(HERE)/src/*.h $(HERE)/include/*/*.h $(LIBEVS)/core/*.h) $(LIBEVS)/include/stampede/corotypes.h

.PHONY: all install uninstall clean
.SECONDARY:
all: $(names:%=$(B)/lib/lib%.so)

$(B)/core/%.o: $(LIBEVS)/core/%.c $(headers) | $(B)/core
	$(CC) $(flags) $(CPPFLAGS) $(CFLAGS) -c -o $@ $<

$(B)/src/%.o: $(HERE)/src/%.c $(headers) | $(B)/src
	$(CC) $(flags) $(CPPFLAGS) $(CFLAGS) -c -o $@ $<

$(B)/core $(B)/src $(B)/lib:
	mkdir -p $@

# The compiler hides all functions that are not exported, so a version node can take all others.
$(B)/lib/lib%.so: $(B)/src/%.o | $(B)/lib
	echo '$(node.$*) { global: *; };' >$(B)/src/$*.map
	$(CC) -shared -pthread $(if $(SANITIZE),-fsanitize=$(SANITIZE)) $(nodefs) $(CFLAGS) $(LDFLAGS) \
		-Wl,-soname,lib$*.so.$(so.$*) -Wl,--version-script=$(B)/src/$*.map -o $@.$(so.$*) $^
	ln -sf lib$*.so.$(so.$*) $@

$(services:%=$(B)/lib/lib%.so): $(B)/src/service.o $(core)
$(B)/lib/libcpg.so $(B)/lib/libcmap.so: $(B)/src/items.o

# Paths may have spaces. install removes an old library and does not write over it: programs may be using it.
headers_to := "$(DESTDIR)$(INCLUDEDIR)/stampede-corosync"
library_to := "$(DESTDIR)$(LIBDIR)/stampede-corosync"

# Writes the file $(1).pc for pkg-config, with the linker's flags $(2).
package = sed -e 's|@PREFIX@|$(PREFIX)|' -e 's|@LIBDIR@|$(LIBDIR)|' -e 's|@INCLUDEDIR@|$(INCLUDEDIR)|' -e 's|@NAME@|$(1)|' \
	-e 's|@VERSION@|$(INTERFACE)|' -e 's|@LIBS@|$(2)|' $(HERE)/library.pc.in | install -m 644 /dev/stdin $(library_to)/pkgconfig/$(1).pc

install: all
	install -d $(library_to)/pkgconfig
	install -D -m 644 -t $(headers_to)/corosync $(HERE)/include/corosync/*.h
	install -D -m 644 -t $(headers_to)/stampede $(LIBEVS)/include/stampede/corotypes.h
	install -m 644 $(foreach n,$(names),$(B)/lib/lib$(n).so.$(so.$(n))) $(library_to)
	cp -P --remove-destination $(names:%=$(B)/lib/lib%.so) $(library_to)
	@$(foreach n,$(names),$(call package,lib$(n),-l$(n)) &&) $(call package,corosync,)

uninstall:
	rm -rf $(headers_to) $(library_to)

clean:
	rm -rf $(B)
