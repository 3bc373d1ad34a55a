using System.Text.RegularExpressions;
using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>
/// Stores a node's records in RocksDB. It bypasses RocksDB's own write-ahead log and memtable, because the node has a log and a cache
/// of its own. Instead, each commit writes one sorted (SST) file, which RocksDB ingests (docs/internals/storage.md).
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A new database is created only in a folder without SST files, because RocksDB would delete them.</item>
/// <item>No file is opened for writing twice. Ingestion makes a hard link, so a file that a crash has left may be live data.</item>
/// <item>RocksDB takes a truncated <c>MANIFEST</c> (its list of files) for a crash, and opens at an earlier commit. So the caller must
/// check that the records are recent enough for its log.</item>
/// <item>Ingestion ignores RocksDB's write stalls. The caller must heed <see cref="Backlog"/>.</item>
/// <item>If a write of the <c>MANIFEST</c> fails, RocksDB deletes its link to the ingested file, although the <c>MANIFEST</c> on disk may
/// list that file. So this class keeps the file under its temporary name and refuses further commits. If RocksDB misses the file at the
/// next start, it is put back.</item>
/// <item>A compaction does not preserve values for a snapshot at sequence number 0, so the database must get past that number. An
/// ingestion raises the number if a snapshot exists. So the first ingestion takes a snapshot for that purpose. Later ingestions take none,
/// since RocksDB would rewrite each file with a sequence number only to clear that number.</item>
/// </list>
/// </remarks>
public sealed partial class RocksDisk : IRecordDisk
{
    private const string TemporarySuffix = ".part";
    private const int ManifestReserveBytes = 1 << 20;
    private const int PlentyOfDescriptors = 100_000;

    // Indexes and filters are partitioned and kept in the block cache, so that memory does not grow with the data. The format is pinned, so
    // that a later library writes nothing that this one can't read.
    private const string TableSettings =
        "format_version=6;filter_policy=bloomfilter:10;cache_index_and_filter_blocks=true;index_type=kTwoLevelIndexSearch;"
        + "partition_filters=true";

    // Each start reads the whole MANIFEST. RocksDB rewrites it once it is larger than this, and six times as large as the list of
    // the live files.
    private const string ManifestLimit = "max_manifest_file_size=1048576;max_manifest_space_amp_pct=500";

    private const string Settings =
        "compression=kNoCompression;level0_file_num_compaction_trigger=8;max_background_jobs=2;"
        + "level0_slowdown_writes_trigger=24;level0_stop_writes_trigger=48;target_file_size_base=16777216;max_compaction_bytes=268435456;"
        + "max_file_opening_threads=1;skip_stats_update_on_db_open=true;stats_dump_period_sec=0;stats_persist_period_sec=0;"
        + "info_log_level=WARN_LEVEL;max_log_file_size=1048576;keep_log_file_num=2;allow_fallocate=false;write_buffer_size=1048576;"
        + ManifestLimit;

    private readonly string _folder;
    private readonly FileDisk _files;
    private readonly RocksHandle _options = new(Rocks.CreateOptions, Rocks.FreeOptions);
    private readonly RocksHandle _db;
    private readonly RocksView _currentView;
    private readonly CompactionGuard _compactionGuard;
    private readonly BackgroundErrors _backgroundErrors;
    private IOException? _failure; // once set, no commit may follow
    private bool _hasHardLinks = true;

    /// <summary>Opens the database in a folder, or creates it.</summary>
    /// <param name="folder">The folder.</param>
    /// <param name="cacheBytes">The memory for blocks, indexes and filters. It is outside the heap.</param>
    /// <exception cref="DamagedRecordsException">A file is damaged or missing.</exception>
    public RocksDisk(string folder, long cacheBytes)
    {
        _folder = folder;
        _files = new FileDisk(folder);
        ManifestCheck.Run(folder, _files);
        nint error = 0;
        Rocks.ParseOptions(_options, SettingsFor(cacheBytes), _options, ref error);
        RocksErrors.Check(error, folder);
        _compactionGuard = new CompactionGuard(_files);
        _backgroundErrors = new BackgroundErrors(folder, _compactionGuard);
        _backgroundErrors.Listen(_options);
        var leftovers = _files.List().Where(static name => name.EndsWith(TemporarySuffix, StringComparison.Ordinal)).ToList();
        _db = Open(leftovers);
        _currentView = new RocksView(folder, _db, snapshot: null);
        try
        {
            // Delete them only now: holding RocksDB's lock proves that no other process writes them.
            leftovers.ForEach(_files.Delete);
        }
        catch (IOException)
        {
            Dispose();
            throw;
        }
    }

    /// <inheritdoc/>
    public long Bytes => Property("rocksdb.total-sst-files-size");

    /// <inheritdoc/>
    public long CompactingBytes => _compactionGuard.InputBytes;

    /// <inheritdoc/>
    public CompactionBacklog Backlog
    {
        get
        {
            if (_backgroundErrors.IsStopped)
            {
                return CompactionBacklog.Usual; // Let the next commit run and report the error.
            }

            if (Property("rocksdb.is-write-stopped") != 0)
            {
                return CompactionBacklog.Full;
            }

            return Property("rocksdb.actual-delayed-write-rate") != 0 ? CompactionBacklog.High : CompactionBacklog.Usual;
        }
    }

    /// <inheritdoc/>
    public IOException? CompactionFailure => _backgroundErrors.OfCompaction;

    /// <inheritdoc/>
    public long MeasureFiles() =>
        new DirectoryInfo(_folder).EnumerateFiles("*.sst").Where(static file => file.Exists).Sum(static file => file.Length);

    /// <inheritdoc/>
    public byte[]? Find(ReadOnlySpan<byte> key) => _currentView.Find(key);

    /// <inheritdoc/>
    public void Read(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end, Func<ReadOnlySpan<byte>, ReadOnlySpan<byte>, bool> visit) =>
        _currentView.Read(from, end, visit);

    /// <inheritdoc/>
    public IDiskView TakeView()
    {
        var snapshot = new RocksHandle(
            create: () => Rocks.CreateSnapshot(_db),
            free: handle => Rocks.FreeSnapshot(_db.DangerousGetHandle(), handle),
            owner: _db);
        return new RocksView(_folder, _db, snapshot);
    }

    /// <inheritdoc/>
    public void Commit(Action<IDiskBatch> write)
    {
        ArgumentNullException.ThrowIfNull(write);
        if (_failure is not null)
        {
            throw new IOException($"An earlier commit has failed. {_failure.Message}", _failure);
        }

        var name = $"{Guid.NewGuid():N}{TemporarySuffix}";
        try
        {
            using var file = new SortedFile(_folder, name, _options);
            write(file);
            if (!file.IsEmpty)
            {
                file.Finish();
                Ingest(file.Path);
            }
        }
        catch (IOException e) when (IsFinal(e))
        {
            // The caller would retry an error that looks like a full disk. So such an error is replaced by one without an error number.
            _failure = NoSpace.IsCauseOf(e) ? new IOException(e.Message) : e;
            throw _failure;
        }
        finally
        {
            // After a final failure the file stays, because the MANIFEST may list it (invariant 5).
            if (_failure is null)
            {
                _files.Delete(name);
            }
        }
    }

    /// <inheritdoc/>
    public void Compact(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end, CancellationToken cancellation)
    {
        using var registration = cancellation.Register(() => Rocks.EndCompactions(_db));
        _compactionGuard.BeginBypass();

        // A default span reaches RocksDB as a null pointer, which leaves that end of the range open.
        Rocks.Compact(_db, from.IsEmpty ? default : from, from.Length, end.IsEmpty ? default : end, end.Length);
        _compactionGuard.EndBypass();
        _backgroundErrors.OfCompaction = null; // RocksDB does not retry a manual compaction, so its failure is not pending.
    }

    /// <summary>Closes the database, once no read and no view uses it.</summary>
    public void Dispose()
    {
        _compactionGuard.BeginBypass(); // Closing waits for running compactions.
        _currentView.Dispose();
        _db.Dispose();
        _options.Dispose();
    }

    [GeneratedRegex(@"\d+\.sst", RegexOptions.NonBacktracking)]
    private static partial Regex SortedFileName();

    private static string SettingsFor(long cacheBytes)
    {
        // Unless the process has plenty of file descriptors, RocksDB gets only 1/16 of them. The others are for connections.
        const int unlimited = -1;
        var descriptors = Machine.Current.MaxOpenFiles;
        var maxOpenFiles = descriptors < PlentyOfDescriptors ? descriptors / 16 : unlimited;

        // New files overlap all of level 1, so each compaction of new files rewrites that whole level. A node with little memory writes
        // small files, so it gets a small level 1, which keeps the cost of these rewrites in proportion.
        var firstLevelBytes = Math.Clamp(4 * cacheBytes, 32 << 20, 256 << 20);
        return $"create_if_missing=true;max_open_files={maxOpenFiles};max_bytes_for_level_base={firstLevelBytes};{Settings};"
            + $"block_based_table_factory={{{TableSettings};block_cache={cacheBytes}}}";
    }

    // The name of the SST file that an error mentions, if that file does not exist; otherwise null.
    private string? MissingFileIn(DamagedRecordsException failure)
    {
        var mention = SortedFileName().Match(failure.Message);
        return mention.Success && !File.Exists(_files.PathOf(mention.Value)) ? mention.Value : null;
    }

    // Opens the database. The leftovers are the temporary files of commits that have failed or were interrupted.
    private RocksHandle Open(List<string> leftovers)
    {
        try
        {
            nint error = 0;
            var db = new RocksHandle(() => Rocks.Open(_options, _folder, ref error), Rocks.Close, _options);
            RocksErrors.Check(error, _folder);
            return db;
        }
        catch (DamagedRecordsException e) when (leftovers.Count == 1 && MissingFileIn(e) is { } missingFile)
        {
            // RocksDB misses an SST file, and a failed commit has left exactly one file (invariant 5), so try the leftover in its place.
            // This is safe: RocksDB rejects a wrong file, by the size and the unique id in the MANIFEST. The rename is then undone.
            _files.Rename(leftovers[0], missingFile);
            _files.SyncDirectory();
            try
            {
                return Open([]);
            }
            catch (DamagedRecordsException)
            {
                _files.Rename(missingFile, leftovers[0]);
            }

            throw;
        }
    }

    // Whether no commit may follow this failure. Only a lack of space or the like can be retried, and only if RocksDB is still intact.
    private bool IsFinal(IOException failure) =>
        !NoSpace.IsCauseOf(failure) || RocksErrors.IsOfManifest(failure) || _backgroundErrors.IsStopped;

    private void Ingest(string path)
    {
        // The ingestion may rewrite the MANIFEST, which takes less than 1 KiB for each file of 16 MiB unless keys are very long.
        const int recordBytesPerManifestByte = 16 << 10;
        if (_files.FreeBytes < ManifestReserveBytes + (Bytes / recordBytesPerManifestByte))
        {
            throw new IOException($"The disk of {_folder} has no space for more records.", NoSpace.DiskFull);
        }

        nint error = 0;

        // While a snapshot exists, the ingested file gets a new sequence number (invariant 6).
        using var view = Rocks.LastSequence(_db) == 0 ? TakeView() : null;
        using var options = new RocksHandle(Rocks.CreateIngestOptions, Rocks.FreeIngestOptions);
        Rocks.SetMovesFiles(options, _hasHardLinks ? (byte)1 : (byte)0);
        Rocks.Ingest(_db, [path], 1, options, ref error);
        switch (RocksErrors.Take(error, _folder))
        {
            case null:
                _backgroundErrors.IsStopped = false; // If a full disk had stopped RocksDB, it has recovered.
                break;
            case var failure when _hasHardLinks && RocksErrors.IsLackOfHardLinks(failure):
                _hasHardLinks = false; // From now on RocksDB copies each file.
                Ingest(path);
                break;
            case var failure:
                throw failure;
        }
    }

    private long Property(string name) =>
        Rocks.Property(_db, name, out var value) == 0 ? value : throw new InvalidOperationException($"RocksDB has no property {name}.");
}
