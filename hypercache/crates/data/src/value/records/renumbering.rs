//! How the removal of many records changes the numbers of the others.

#[derive(Debug)]
pub struct Renumbering {
    /// One bit for each old number.
    removed: Vec<u64>,
    /// The number of records that remain. Only those with this or a higher number have moved.
    len: u32,
    /// Their new numbers.
    moved: Vec<u32>,
}

impl Renumbering {
    /// The result of `Records::remove` for each of these descending numbers, in a table of `len` records.
    pub(super) fn new(len: usize, numbers: &[usize]) -> Self {
        let (mut removed, left) = (vec![0; len.div_ceil(64)], len - numbers.len());
        // For each place from `left` on, the distance from `left` at which its present record began.
        let (mut tail, mut moved) = (Vec::from_iter(0..numbers.len() as u32), vec![0; numbers.len()]);
        for &at in numbers {
            removed[at / 64] |= 1 << (at % 64);
            if at >= left {
                tail.swap_remove(at - left);
            } else if let Some(last) = tail.pop() {
                moved[last as usize] = at as u32;
            }
        }
        Self { removed, len: left as u32, moved }
    }

    pub(super) fn is_removed(&self, number: u32) -> bool {
        self.removed[number as usize / 64] >> (number % 64) & 1 == 1
    }

    /// Updates the number of a record that remains.
    #[inline]
    pub fn apply(&self, number: &mut u32) {
        if let Some(distance) = number.checked_sub(self.len) {
            *number = self.moved[distance as usize];
        }
    }
}
