//! Writes the lines of `INFO`. Its callers are optimized for size, and would take several times as long.

pub fn text_line(page: &mut String, key: &str, value: &str) {
    page.extend([key, ":", value, "\r\n"]);
}

pub fn number_line(page: &mut String, key: &str, value: u64) {
    text_line(page, key, itoa::Buffer::new().format(value));
}
