using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>The options of a node's RocksDB (docs/internals/storage.md#compaction).</summary>
/// <param name="CacheBytes">The size of the block cache. It also stands for the size of the node.</param>
/// <param name="IsLazy">Whether compactions are rarer and larger, so that they write less in total but need more disk space.</param>
internal sealed record RocksSettings(long CacheBytes, bool IsLazy)
{
    private const string Compression = "kZSTD";

    private const int PlentyOfDescriptors = 100_000;
    private const int MaxThreads = 8;
    private const long CacheBytesPerThread = 8 << 20;

    // The largest lazy compaction rewrites the first level together with a full backlog of new files.
    private const long MaxLazyFirstLevelBytes = 1L << 30;
    private const int MaxLazyNewFiles = 64;

    /// <summary>The usual size of a checkpoint's file on a large node. Several event loops together may write larger ones.</summary>
    private const long UsualNewFileBytes = 48 << 20;

    private const int MaxFirstLevelSteps = 12;
    private const int LazyLevelGrowth = 6;

    // Indexes are partitioned, and the restart interval makes them smaller, so that more of them fit into the block cache. The format is
    // pinned, so that a later library writes nothing that this one can't read.
    private const string Table = "format_version=6;index_type=kTwoLevelIndexSearch;index_block_restart_interval=16";

    private const string Filter = "filter_policy=bloomfilter:10;partition_filters=true";

    // A read checks the filters of dozens of new files, and each false positive reads the disk. So these filters have more bits per key.
    private const string FilterOfNewFile = "filter_policy=bloomfilter:14;partition_filters=false";

    // Indexes and partitioned filters are kept in the block cache, so that memory does not grow with the data. The whole filters of the
    // files that await their first compaction are pinned there, because every read checks all of them. So are the small
    // indexes of each file's partitions.
    private const string Caching =
        "cache_index_and_filter_blocks=true;metadata_cache_options={top_level_index_pinning=kAll;unpartitioned_pinning=kFlushedAndSimilar}";

    // Data blocks may displace indexes and filters only from a tenth of the block cache. Hot records are in the node's own cache anyway.
    private const string IndexesFirst = "high_pri_pool_ratio=0.9";

    // Nothing is ever written to this buffer, so it takes no memory. But RocksDB pins filters only for files of up to 1.5 times its size.
    private const string WriteBuffer = "write_buffer_size=67108864";

    // Each start reads the whole MANIFEST. RocksDB rewrites it once it is larger than this, and six times as large as the list of
    // the live files.
    private const string ManifestLimit = "max_manifest_file_size=1048576;max_manifest_space_amp_pct=500";

    // A compaction ends its file where the number of the store changes, which is the first 4 bytes of a key. That leaves a gap behind
    // each store, into which a file with rising keys fits without a compaction.
    private const string FilePerStore = "sst_partitioner_factory={id=SstPartitionerFixedPrefixFactory;length=4}";

    private const string Fixed =
        "create_if_missing=true;max_compaction_bytes=268435456;"
        + "max_file_opening_threads=1;skip_stats_update_on_db_open=true;stats_dump_period_sec=0;stats_persist_period_sec=0;"
        + "info_log_level=WARN_LEVEL;max_log_file_size=1048576;keep_log_file_num=2;allow_fallocate=false;"
        + $"max_background_flushes=1;{WriteBuffer};{ManifestLimit};{FilePerStore}";

    /// <summary>The cores of the machine.</summary>
    public int Cores { get; init; } = Machine.Current.ProcessorCount;

    /// <summary>How many compactions may run at a time. This can change while the database is open.</summary>
    public int ParallelCompactions { get; private init; } = 1;

    /// <summary>One thread for two cores. Each has buffers outside the heap, so a node with little memory gets fewer.</summary>
    public int Threads => (int)Math.Clamp(Math.Min(Cores / 2, CacheBytes / CacheBytesPerThread), 1, MaxThreads);

    /// <summary>The options of the records that can change while the database is open.</summary>
    public (string Name, string Value)[] Changeable
    {
        get
        {
            var files = IsLazy ? 24 : 8;
            return
            [
                // All levels have the same compression, so that a compaction never needs more space than its input takes.
                ("compression", Compression),
                ("compression_opts", CompressionOptions),

                // Fewer files make reads faster: beyond a quarter of max_open_files, each read must look its files up under a lock.
                ("target_file_size_base", $"{(IsLazy ? 64 : 16) << 20}"),
                ("max_bytes_for_level_base", $"{(IsLazy ? LazyFirstLevelBytes : FirstLevelBytes)}"),
                ("max_bytes_for_level_multiplier", $"{(IsLazy ? LazyLevelGrowth : 10)}"),
                ("level0_file_num_compaction_trigger", $"{files}"),
                ("level0_slowdown_writes_trigger", $"{files + 16}"),
                ("level0_stop_writes_trigger", $"{files + 40}"),
            ];
        }
    }

    /// <summary>All options, as the text with which the database is opened.</summary>
    public string Text
    {
        get
        {
            // Unless the process has plenty of file descriptors, RocksDB gets only 1/16 of them. The others are for connections.
            const int unlimited = -1;
            var descriptors = Machine.Current.MaxOpenFiles;
            var maxOpenFiles = descriptors < PlentyOfDescriptors ? descriptors / 16 : unlimited;

            // Only one compaction at a time can take the new files, so its keys are divided among threads too (subcompactions).
            var changeable = string.Join(';', Changeable.Select(static option => $"{option.Name}={option.Value}"));
            return $"{Fixed};{changeable};max_open_files={maxOpenFiles};max_background_compactions={ParallelCompactions};"
                + $"max_subcompactions={Threads};"
                + $"block_based_table_factory={{{Table};{Filter};{Caching};block_cache={{capacity={CacheBytes};{IndexesFirst}}}}}";
        }
    }

    // New files overlap all of level 1, so each compaction of new files rewrites that whole level. A node with little memory writes small
    // files, so it gets a small level 1, which keeps the cost of these rewrites in proportion.
    private long FirstLevelBytes => Math.Clamp(3 * CacheBytes, 32 << 20, 256 << 20);

    private long LazyFirstLevelBytes { get; init; }

    // With auto_skip, RocksDB tries only samples of the blocks while these do not shrink. A compaction may then expand a few blocks, so
    // this needs ample space.
    private string CompressionOptions => $"{{level=1;auto_skip={(IsLazy ? "true" : "false")}}}";

    /// <summary>The options for writing a file of a commit.</summary>
    /// <param name="isShortLived">Whether the file will soon be compacted. Its filter then stays whole, which is faster to check.</param>
    public string TextForFile(bool isShortLived) =>
        $"compression={Compression};compression_opts={CompressionOptions};"
        + $"block_based_table_factory={{{Table};no_block_cache=true;{(isShortLived ? FilterOfNewFile : Filter)}}}";

    /// <summary>
    /// These settings, with lazy compactions if the disk has ample space for them and for the garbage that they leave. Each parallel
    /// compaction needs further space. Making it wait instead would save none, because a waiting compaction keeps all present files.
    /// </summary>
    /// <param name="spareBytes">The free space beyond <see cref="IRecordDisk.ReservedBytes"/>.</param>
    /// <param name="fileBytes">The size of the database.</param>
    /// <param name="newFileBytes">The size of the largest file that a commit has added for compaction; 0 if there is none yet.</param>
    public RocksSettings ForSpace(long spareBytes, long fileBytes, long newFileBytes = 0)
    {
        var compactionBytes = MaxLazyFirstLevelBytes + (MaxLazyNewFiles * Math.Max(UsualNewFileBytes, newFileBytes));

        // Becoming lazy takes twice the space of staying lazy, so that the settings do not flap.
        var neededBytes = compactionBytes + (fileBytes / 4);

        // A larger level 1 saves a further level, but it may be all garbage. So it grows with the database, in steps to keep changes rare.
        var steps = Math.Min(1 + (fileBytes / LazyLevelGrowth / FirstLevelBytes), MaxFirstLevelSteps);
        return this with
        {
            LazyFirstLevelBytes = Math.Min(steps * FirstLevelBytes, MaxLazyFirstLevelBytes),
            IsLazy = spareBytes >= (IsLazy ? neededBytes : 2 * neededBytes),
            ParallelCompactions = (int)Math.Clamp(1 + ((spareBytes - neededBytes) / IRecordDisk.CompactionBytes), 1, Threads),
        };
    }
}
