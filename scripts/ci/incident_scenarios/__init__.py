"""The planted incidents and healthy workloads, and the code that plays and judges them."""
