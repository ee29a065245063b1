//! Common tasks that take several requests.

mod local_copy;
mod pages;
mod registration;
mod update;

pub use local_copy::LocalCopy;
pub use pages::Pages;
pub use registration::Registration;
