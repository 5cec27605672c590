coppice_library(links
  SOURCES backend.cc link.cc registry_sender.cc request_server.cc rules_sender.cc
          member_urls.cc lineage_transport.cc lookout.cc own_lineage.cc
          census.cc cluster_choice.cc cluster_finder.cc survey.cc
  DEPS api replica watch_wire trace io base)

coppice_test(links_test
  SOURCES backend_parts_test.cc backend_test.cc backend_window_test.cc link_test.cc cluster_choice_test.cc
          member_urls_test.cc lineage_transport_test.cc lookout_test.cc rules_sender_test.cc
  DEPS links)
