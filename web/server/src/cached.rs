//! Response cache for unauthenticated endpoints, which can be polled at any rate.

use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::sync::Mutex;

use crate::problem::Problem;

type CachedResult<T> = Result<Arc<T>, Problem>;

/// A value that is recomputed at most once per interval, regardless of the request rate.
pub(crate) struct Cached<T> {
    age: Duration,
    last: Mutex<Option<(Instant, CachedResult<T>)>>,
}

impl<T> Cached<T> {
    /// `age` is the time to live.
    pub(crate) fn new(age: Duration) -> Cached<T> {
        Cached { age, last: Mutex::new(None) }
    }

    /// Returns the cached value or recomputes it. Concurrent callers wait for the same computation.
    ///
    /// # Errors
    /// The computation's error, which is cached for the same time.
    pub(crate) async fn get(
        &self,
        find_out: impl Future<Output = Result<T, Problem>>,
    ) -> CachedResult<T> {
        let mut last = self.last.lock().await;
        if let Some((at, answer)) = &*last
            && at.elapsed() < self.age
        {
            return answer.clone();
        }
        let answer = find_out.await.map(Arc::new);
        *last = Some((Instant::now(), answer.clone()));
        answer
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn many_requests_share_one_computation() {
        let cached = Cached::new(Duration::from_secs(3600));
        assert_eq!(*cached.get(async { Ok(1) }).await.unwrap(), 1);
        assert_eq!(*cached.get(async { panic!("it is known") }).await.unwrap(), 1);
        let fresh = Cached::new(Duration::ZERO);
        for number in 0..2 {
            assert_eq!(*fresh.get(async { Ok(number) }).await.unwrap(), number);
        }
    }
}
