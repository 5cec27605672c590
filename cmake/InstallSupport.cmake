# Installs the files that accompany the programs. `cmake --install` includes this script, and
# deploy/package.py runs it by itself. It reads two variables:
#
#   CMAKE_INSTALL_PREFIX   where to install, below $ENV{DESTDIR} if that is set
#   COPPICE_CTL            the path of coppicectl; unset if it cannot run on this machine

get_filename_component(source "${CMAKE_CURRENT_LIST_DIR}" DIRECTORY)
get_filename_component(prefix "${CMAKE_INSTALL_PREFIX}/" ABSOLUTE)
set(share "${prefix}/share/coppice")

file(INSTALL "${source}/deploy/packaging/coppice-local" DESTINATION "${prefix}/bin" TYPE PROGRAM)
file(INSTALL "${source}/deploy/helm/coppice/files/backup.sh" DESTINATION "${prefix}/bin" TYPE PROGRAM
     RENAME coppice-backup)
file(INSTALL "${source}/LICENSE" DESTINATION "${prefix}/share/doc/coppice")
file(INSTALL "${source}/CHANGELOG.md" DESTINATION "${share}")

# The local cluster and the read-scale-out benchmark. They keep the layout of the checkout.
file(GLOB library RELATIVE "${source}" "${source}/deploy/cluster/*.py"
     "${source}/loadgen/measure/*.py" "${source}/loadgen/scale_out/*.py")
foreach(script
    ${library} deploy/local.py
    loadgen/read_scale_out.py)
  get_filename_component(folder ${script} DIRECTORY)
  file(READ "${source}/${script}" start LIMIT 2)
  set(type FILE)
  if(start MATCHES "^#!")
    set(type PROGRAM)
  endif()
  file(INSTALL "${source}/${script}" DESTINATION "${share}/${folder}" TYPE ${type})
endforeach()

# The manual is not in share/doc, which small systems omit: the benchmark reads its HAProxy recipe.
foreach(folder docs deploy/monitoring deploy/packaging/config deploy/packaging/systemd)
  if(EXISTS "${source}/${folder}")
    file(INSTALL "${source}/${folder}" DESTINATION "${share}" MESSAGE_NEVER
         DIR_PERMISSIONS OWNER_READ OWNER_WRITE OWNER_EXECUTE GROUP_READ GROUP_EXECUTE WORLD_READ WORLD_EXECUTE
         REGEX "(_test\\.[a-z]+|\\.py|__pycache__)$" EXCLUDE)
  endif()
endforeach()

function(coppice_install_completion shell path)
  execute_process(COMMAND "${COPPICE_CTL}" completion ${shell}
                  OUTPUT_VARIABLE script ERROR_VARIABLE error RESULT_VARIABLE result)
  if(NOT result EQUAL 0)
    message(WARNING "No ${shell} completion: coppicectl failed (${result}): ${error}")
    return()
  endif()
  message(STATUS "Installing: $ENV{DESTDIR}${prefix}/${path}")
  get_filename_component(folder "${prefix}/${path}" DIRECTORY)
  file(INSTALL DESTINATION "${folder}" TYPE DIRECTORY FILES "" MESSAGE_NEVER)
  file(WRITE "$ENV{DESTDIR}${prefix}/${path}" "${script}")
  file(CHMOD "$ENV{DESTDIR}${prefix}/${path}" PERMISSIONS OWNER_READ OWNER_WRITE GROUP_READ WORLD_READ)
  set(CMAKE_INSTALL_MANIFEST_FILES ${CMAKE_INSTALL_MANIFEST_FILES} "${prefix}/${path}" PARENT_SCOPE)
endfunction()

if(COPPICE_CTL)
  coppice_install_completion(bash share/bash-completion/completions/coppicectl)
  coppice_install_completion(zsh share/zsh/site-functions/_coppicectl)
  coppice_install_completion(fish share/fish/vendor_completions.d/coppicectl.fish)
else()
  message(STATUS "No shell completions: run `coppicectl completion SHELL` on the target machine")
endif()
