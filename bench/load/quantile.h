/* Quantiles of latencies that were measured in seconds. */
#ifndef QUANTILE_H
#define QUANTILE_H

#include <stdlib.h>

static inline int ascending(const void *a, const void *b) {
    double x = *(const double *)a, y = *(const double *)b;
    return (x > y) - (x < y);
}

static inline void sort_samples(double *samples, long count) {
    qsort(samples, count, sizeof *samples, ascending);
}

/* The samples must be sorted, and there must be at least one. */
static inline double quantile_us(const double *samples, long count, double q) {
    long index = (long)(q * count);
    return samples[index < count ? index : count - 1] * 1e6;
}

#endif
