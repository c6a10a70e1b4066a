//! Moving things in memory, which changes nothing but where they lie.

/// Says of an address whether what lies there should lie elsewhere.
pub type IsSparse<'a> = &'a mut dyn FnMut(*const u8) -> bool;

/// What is looked at.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Extent {
    /// The lists of the tables alone, of which there are two or three for some tens of keys.
    Tables,
    /// Those and all entries.
    Everything,
}

/// Moves a list if `is_sparse` says so, with the room that it has to spare; how many bytes were moved.
pub(super) fn relocate_list<T>(list: &mut Vec<T>, is_sparse: IsSparse<'_>) -> usize {
    if list.capacity() == 0 || !is_sparse(list.as_ptr().cast()) {
        return 0;
    }
    let mut moved = Vec::with_capacity(list.capacity());
    moved.append(list);
    *list = moved;
    size_of_val(&list[..])
}
