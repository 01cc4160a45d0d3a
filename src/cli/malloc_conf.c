/* jemalloc reads these settings before `main`; this symbol replaces its weak default. They select
 * two arenas and small thread caches, and release unused pages after a second. That trades a little
 * CPU time for memory. The environment variable _RJEM_MALLOC_CONF overrides them. */
#include <stdlib.h> /* defines __GLIBC__ */

const char *_rjem_malloc_conf = "narenas:2,tcache_max:8192,dirty_decay_ms:1000,muzzy_decay_ms:0"
#ifdef __GLIBC__
    /* A few bytes would keep a whole huge page. Without the thread, pages are released only during
     * later allocations, so an idle node would keep them. Other systems may lack these options. */
    ",thp:never,background_thread:true,max_background_threads:1"
#endif
    ;
