/* For LD_PRELOAD: fsync blocks while the file named by DISK_STALL_FILE exists.
 * It never syncs, so that the test does not depend on the speed of the real disk. */
#include <stdlib.h>
#include <unistd.h>

int fsync(int descriptor) {
    (void)descriptor;
    const char *file = getenv("DISK_STALL_FILE");
    while (file && access(file, F_OK) == 0) {
        usleep(5000);
    }
    return 0;
}

int fdatasync(int descriptor) { return fsync(descriptor); }
