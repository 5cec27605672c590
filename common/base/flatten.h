#pragma once

// Inlines into a hot function every callee whose body is visible. With link-time optimization that
// is most of the program, and g++ needs minutes for each such function, so those builds turn it
// off. So does the instrumented build, whose control flow must match for its profile to apply.
#ifdef COPPICE_NO_FLATTEN
#define COPPICE_FLATTEN
#else
#define COPPICE_FLATTEN [[gnu::flatten]]
#endif
