//! Names that the releases have exported from the layers beneath the documented modules. They keep
//! working, and the list does not grow.

pub mod blob {
    pub use essaim_base::blob::{Blob, GROUP_BYTES, PIECE, PieceError, Pieces, encoded_most};
}

pub mod control {
    pub use essaim_service::control::{
        Call, Connection, JobLending, JobSummary, Lending, LendingRequest, NodeStatus, Request,
        Requests, Response, answer, apply, cancel, connect, explain, jobs, lending, listen,
        outcomes, snapshot,
    };
}

pub mod machine {
    pub use essaim_base::machine::{
        LEAST_MEMORY, Memory, all_cpus, cache_place, check_node_threads, check_threads,
        half_memory, loopback_place, meeting_place,
    };
}

pub mod net {
    pub use essaim_net::{
        AddrError, AddrPart, Advert, BLOBS_PROVIDED, Config, DIRECT_BYTES, Event, Events,
        FetchError, Found, GOSSIP_BYTES, GREETING_BYTES, GREETINGS, Handle, Internet, KeyFolder,
        Locate, MEMBERS_HIGH, MEMBERS_LOW, Machine, MachineName, Multiaddr, NetError,
        OtherVersions, PeerAddr, PeerInfo, PeerNames, PublishError, Reachability, Roll, SLOWEST,
        SendError, Serve, ServePieces, SharedFiles, SwarmName, TOPICS, TooManyGreetings, Topic,
        Unreached, Validate, Verdict, agent, is_on_loopback, is_public, parse_listen,
        shared_address, start,
    };

    pub mod decoders {
        pub use essaim_net::decoders::{
            ADVERT_BYTES, Present, REMOVAL_BYTES, RemovalRequest, blob_piece, blob_requests,
            direct_messages, encode_blob_piece, encode_blob_request, router_answer, session_frames,
        };
    }

    pub mod pairing {
        pub use essaim_net::pairing::{Code, CodeError, Offer, PairError, take};
    }
}

pub mod node {
    pub use essaim_node::{
        ALLOW_BROWSERS, Admission, BROWSERS, Bottleneck, Cause, CellSnapshot, Checks, ChunkLabel,
        ChunkLabels, Config, CoreClaim, Device, End, FRAME_BYTES, Farewell, Finding, Fold, Frames,
        Handed, HourRange, Hours, HoursError, JOBS_PER_AUTHOR, Job, JobOutcome, JobSnapshot,
        JobStatus, LendingLimit, Limit, Lost, MemberSnapshot, Node, NodeFailure, OpenJob, Ordered,
        PeerReputation, Progress, Reachability, Reason, Segment, Snapshot, StandbyNotice,
        StartError, StartedNode, Status, Submission, SubmitError, SurveyPurpose, SurveyedJob,
        TAB_MESSAGE_BYTES, TabHello, TabPort, TabReply, TabReport, TabStatus, Terms, TextPosition,
        Traffic, When, Whose, WorkReport, WorkShare, WorkerUse, forgive, mounted, on_battery,
        outcomes, outdated_key, own_peers, record_fold, reputations, runs_here, saved_progress,
        set_own, spec, started_here, survey,
    };

    pub mod wire {
        pub use essaim_node::wire::{
            ADDRESS_BYTES, ADDRESSES, ANNOUNCEMENT_BYTES, Added, Announcement, AnnouncementError,
            AuthorLocation, BUNDLED, BUNDLES, Bundle, CLOCK_TOLERANCE, Collected, Direct,
            FELLOW_ADDRESSES, FELLOWS, Fellow, KEPT, Ownership, REASON_BYTES,
            STANDBY_MESSAGE_BYTES, VerifiedAnnouncement, other_version,
        };
    }
}

pub mod remote {
    pub use essaim_service::remote::{ARGUMENT, Login, Order, PROBE, Ssh, read_logins, tether};
}

pub mod report {
    pub use essaim_service::report::{Error, ErrorKind, Event, Observer, Reporter, Wants, Writer};

    pub mod format {
        pub use essaim_base::description::is_command_line;
        pub use essaim_service::report::format::{
            age, chunk, coarse_duration, count, counts, duration, exact_duration, hint, rate,
            running_time, short, size,
        };
    }

    pub mod labels {
        pub use essaim_service::report::labels::{
            label_of, learn_from, peer_label, peer_name, place,
        };
    }
}

pub mod run {
    pub use essaim_run::{
        DataOption, Delays, Ended, InputOptions, Invocation, NativeOptions, OptionKind, Orders,
        OutputError, OutputOptions, Plan, Purpose, Reader, ReducePlace, RunOptions, SegmentQueue,
        Settings, UsedFiles, answer, check_writable, find_program, fold_failure, follow,
        not_folded, read_files, read_program, start, summary, words,
    };

    /// Names of the options of a job in release 069a2dda, each with the form of its value.
    #[rustfmt::skip]
    pub const OPTIONS: [(&str, OptionKind); 40] = {
        use OptionKind::{Number, Size, Switch, Text, Texts};
        [
            ("native", Switch), ("cores", Number), ("needs", Texts), ("speculate", Switch),
            ("per-file", Switch), ("colsep", Text), ("csv", Switch), ("header", Text),
            ("encoding", Text), ("trim", Text), ("no-run-if-empty", Switch), ("max-args", Number),
            ("block", Size), ("lines", Number), ("records", Size), ("delimiter", Text),
            ("recstart", Text), ("recend", Text), ("format", Text), ("arg0", Text), ("env", Texts),
            ("allow-browsers", Switch), ("invoke", Text), ("strict", Switch), ("timeout", Text),
            ("memory", Size), ("max-output", Size), ("fuel", Number), ("wall", Text),
            ("retries", Number), ("ok", Text), ("halt", Text), ("trust", Text), ("copies", Number),
            ("out-file", Texts), ("collect", Texts), ("no-reduce", Switch), ("keep", Text),
            ("cache", Switch), ("no-cache", Switch),
        ]
    };

    pub mod stored {
        pub use essaim_run::stored::{Attaching, fold, write};
    }

    pub mod values {
        pub use essaim_run::values::{
            Delimiter, MILLISECOND, block, bytes, chunk_memory, chunk_output, chunk_time,
            column_separator, delimiter, encoding, format, halt, header, keep, out_file,
            out_folder, positive, program_name, range, record, record_end, statuses, tags, time,
            trim, variable, wall_time,
        };
    }
}

pub mod saved {

    pub mod format {
        pub use essaim_base::saved::format::{Format, SAMPLE_BYTES, binary};
    }

    pub mod packing {
        pub use essaim_base::saved::packing::{FREE_BYTES, MAX_RATIO, Packing};
    }

    pub mod table {
        pub use essaim_base::saved::table::{
            Fault, FaultKind, Fit, MAX_CELLS, Row, Rows, begins_with_names, first_rows, is_number,
            most_frequent, separators, title_rows,
        };
    }

    pub mod text {
        pub use essaim_base::saved::text::{
            MARK, decode, decode_string, is_wide, line_at, read_short, trim, with_line_feeds,
        };
    }
}

pub mod service {
    pub use essaim_service::{About, Continuing, Guest, Lender, Opened, Service, Storage};
}

pub mod store {
    pub use essaim_store::{
        Account, BlobCache, BlobWriter, Blobs, CLOSED_KEPT, CacheKey, CachedBlob, ChunkSizeKey,
        ChunkTimes, CleanError, Cleaning, ClosedJob, Code, CompleteBlob, Draft, FatalFailure,
        FileNumber, Given, Home, HomeError, HttpFiles, Inputs, JobFiles, JobRow, NoRoom,
        OUTCOME_BYTES, Output, Outputs, PEERS_KEPT, PartialBlob, ProgramName, Programs,
        ProgramsError, Repair, Reputation, Runs, SavedJob, SealedChunk, SealedOutput, Space, Store,
        StoreError, StoredChunkSize, StoredOutcome, TextPart, Upload, UploadNames, WriteResult,
        Written, free_bytes, is_full, verified_program,
    };
}
