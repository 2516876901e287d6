# The toolchain of `make test-arm64`, as `scripts/bootstrap arm64` installs it.
set(CMAKE_SYSTEM_NAME Linux)
set(CMAKE_SYSTEM_PROCESSOR aarch64)
# Debian's cross GCC is too old for C23. Clang takes only its linker and start files.
set(CMAKE_C_COMPILER clang-22)
set(CMAKE_C_COMPILER_TARGET aarch64-linux-gnu)

set(root /usr/local/aarch64-linux-gnu)
set(libraries ${root}/usr/lib/aarch64-linux-gnu)
set(ENV{PKG_CONFIG_LIBDIR} ${libraries}/pkgconfig)
set(ENV{PKG_CONFIG_SYSROOT_DIR} ${root})
set(CMAKE_LIBRARY_PATH ${libraries})
set(CMAKE_C_FLAGS_INIT "-isystem ${root}/usr/include -isystem ${root}/usr/include/aarch64-linux-gnu")
set(CMAKE_EXE_LINKER_FLAGS_INIT "-L${libraries} -Wl,-rpath-link,${libraries}")

# The tests see pages of 64 KiB.
set(CMAKE_CROSSCOMPILING_EMULATOR qemu-aarch64 -p 65536 -L /usr/aarch64-linux-gnu
    -E LD_LIBRARY_PATH=${libraries})
