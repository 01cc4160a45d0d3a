//! Translates etcd's version 3 API into Quorate's commands and reads, and their results back.
