//! The part of the model that holds the metadata version, and answers the checks of images.

use crate::cluster::FeatureLevel;
use crate::names;
use crate::observed::ImageCheckView;
use k8s_openapi::api::core::v1::Pod;
use k8s_openapi::jiff::Timestamp;
use kube::ResourceExt;
use ottla_metadata::feature::METADATA_VERSION;

/// The highest metadata version of an image. The default image is the older one.
pub(super) fn supported(image: &str) -> i32 {
    if image == "ottla:1" { 9 } else { 10 }
}

#[derive(Default)]
pub(super) struct Features {
    /// The metadata version, which is 0 until the first broker starts.
    pub level: i32,
    pub check: Option<ImageCheckView>,
}

impl Features {
    /// The response of a broker that runs `image`.
    pub fn view(&self, image: &str) -> FeatureLevel {
        FeatureLevel {
            name: METADATA_VERSION.to_owned(),
            level: self.level,
            supported: supported(image),
            raising_to: None,
        }
    }

    pub fn start_broker(&mut self, image: &str) {
        if self.level == 0 {
            self.level = supported(image);
        }
        assert!(supported(image) >= self.level, "{image} was started at metadata version {}", self.level);
    }

    pub fn check(&mut self, pod: &Pod, now: Timestamp) {
        assert!(names::selector("prod").iter().any(|(key, value)| pod.labels()[key] != *value));
        let image = pod.spec.as_ref().unwrap().containers[0].image.as_deref().unwrap();
        let exists = image != "missing";
        self.check = Some(ImageCheckView {
            uid: now.to_string(),
            hash: pod.annotations()[names::RESTART_HASH].clone(),
            created_at: now,
            levels: exists.then(|| [(METADATA_VERSION.to_owned(), supported(image))].into()),
            problem: (!exists).then(|| "ErrImagePull".to_owned()),
        });
    }
}
