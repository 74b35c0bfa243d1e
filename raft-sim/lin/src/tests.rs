//! Tests of the checker as a whole. They are unit tests because they switch on planted mistakes.

mod brute;
mod flaws;
mod laws;
