using System.Globalization;
using System.Runtime.InteropServices;
using System.Text.RegularExpressions;
using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>
/// Stores a node's records in RocksDB. It bypasses RocksDB's own write-ahead log and memtable, because the node has a log and a cache
/// of its own. Instead, each commit writes sorted (SST) files, usually one, which RocksDB ingests together
/// (docs/internals/storage.md).
/// </summary>
/// <remarks>
/// <list type="number">
/// <item>A new database is created only in a folder without SST files, because RocksDB would delete them.</item>
/// <item>No file is opened for writing twice. Ingestion makes a hard link, so a file that a crash has left may be live data.</item>
/// <item>RocksDB takes a truncated <c>MANIFEST</c> (its list of files) for a crash, and opens at an earlier commit. So the caller must
/// check that the records are recent enough for its log.</item>
/// <item>Ingestion ignores RocksDB's write stalls. The caller must heed <see cref="Backlog"/>.</item>
/// <item>If a write of the <c>MANIFEST</c> fails, RocksDB deletes its links to the ingested files, although the <c>MANIFEST</c> on disk
/// may list them. So this class keeps the files under their temporary names and refuses further commits. If RocksDB misses the files at
/// the next start, they are put back (<see cref="LeftoverFiles"/>).</item>
/// <item>A compaction does not preserve values for a snapshot at sequence number 0, so the database must get past that number. An
/// ingestion raises the number if a snapshot exists. So the first ingestion takes a snapshot for that purpose. Later ingestions take none,
/// since RocksDB would rewrite each file with a sequence number only to clear that number.</item>
/// </list>
/// </remarks>
public sealed partial class RocksDisk : IRecordDisk
{
    private const int ManifestReserveBytes = 1 << 20;

    private readonly string _folder;
    private readonly FileDisk _files;
    private readonly RocksHandle _options = new(Rocks.CreateOptions, Rocks.FreeOptions);
    private readonly RocksHandle _db;
    private readonly RocksView _currentView;
    private readonly CompactionGuard _compactionGuard;
    private readonly BackgroundErrors _backgroundErrors;
    private RocksSettings _settings;
    private long _largestNewFileBytes;
    private IOException? _failure; // once set, no commit may follow
    private bool _hasHardLinks = true;

    /// <summary>Opens the database in a folder, or creates it.</summary>
    /// <param name="folder">The folder.</param>
    /// <param name="cacheBytes">The memory for blocks, indexes and filters. It is outside the heap.</param>
    /// <exception cref="DamagedRecordsException">A file is damaged or missing.</exception>
    public RocksDisk(string folder, long cacheBytes)
        : this(folder, new RocksSettings(cacheBytes, IsLazy: true))
    {
    }

    internal RocksDisk(string folder, RocksSettings settings)
    {
        _folder = folder;
        _files = new FileDisk(folder);
        ManifestCheck.Run(folder, _files);
        _settings = settings.ForSpace(_files.FreeBytes, MeasureFiles());
        nint error = 0;
        Rocks.ParseOptions(_options, _settings.Text, _options, ref error);
        RocksErrors.Check(error, folder);
        _compactionGuard = new CompactionGuard(_files);
        _backgroundErrors = new BackgroundErrors(folder, _compactionGuard);
        _backgroundErrors.Listen(_options);
        var leftovers = new LeftoverFiles(_files);
        _db = leftovers.OpenOrRepair(Open);
        _currentView = new RocksView(folder, _db, snapshot: null);
        try
        {
            // Delete them only now: holding RocksDB's lock proves that no other process writes them.
            leftovers.Delete();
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
    public long ReservedBytes { get => Volatile.Read(ref field); set => Volatile.Write(ref field, value); }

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
    public long MeasureCompacting()
    {
        var inputBytes = _compactionGuard.InputBytes;
        if (inputBytes == 0)
        {
            return 0;
        }

        // The input bounds the output. Any further files that are not live belong to a commit, or are kept by a long read.
        var liveBytes = Property("rocksdb.live-sst-files-size");
        var fileBytes = MeasureFiles();
        return Math.Clamp(fileBytes - Math.Min(liveBytes, Property("rocksdb.live-sst-files-size")), 0, inputBytes);
    }

    /// <inheritdoc/>
    public double MeasureCompression()
    {
        // RocksDB adds up the properties of all files. It reads them from the disk only for files that it does not keep open.
        var text = Rocks.TextProperty(_db, "rocksdb.aggregated-table-properties");
        var properties = Marshal.PtrToStringUTF8(text);
        Rocks.Free(text);
        if (properties is null)
        {
            throw new IOException($"The properties of the files in {_folder} can't be read.");
        }

        var uncompressedBytes = UncompressedSize().Matches(properties).Sum(NumberIn);
        return uncompressedBytes == 0 ? 1 : Math.Min(1, (double)Property("rocksdb.live-sst-files-size") / uncompressedBytes);
    }

    /// <inheritdoc/>
    public unsafe long MeasureRange(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end)
    {
        fixed (byte* fromKey = from, endKey = end)
        {
            nint error = 0;
            nint fromBytes = from.Length;
            nint endBytes = end.Length;
            var bounds = stackalloc byte*[] { fromKey, endKey };
            Rocks.ApproximateSizes(_db, ranges: 1, bounds, in fromBytes, bounds + 1, in endBytes, out var bytes, ref error);
            RocksErrors.Check(error, _folder);
            return bytes;
        }
    }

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

        var settings = _settings.ForSpace(_files.FreeBytes - ReservedBytes, Bytes, _largestNewFileBytes);
        Apply(settings);
        var files = new CommitFiles(_folder, settings);
        try
        {
            write(files);
            files.Finish();
            if (files.Names.Count > 0)
            {
                // Only the first file overlaps older ones and so adds to the next compaction. Further files have rising keys.
                string[] paths = [.. files.Names.Select(_files.PathOf)];
                _largestNewFileBytes = Math.Max(_largestNewFileBytes, new FileInfo(paths[0]).Length);
                Ingest(paths);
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
            files.Dispose();

            // After a final failure the files stay, because the MANIFEST may list them (invariant 5).
            if (_failure is null)
            {
                files.Names.ToList().ForEach(_files.Delete);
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

    private static long NumberIn(Match match) => long.Parse(match.Groups["number"].ValueSpan, CultureInfo.InvariantCulture);

    [GeneratedRegex(@"raw (?:key|value) size=(?<number>\d+)", RegexOptions.NonBacktracking)]
    private static partial Regex UncompressedSize();

    private RocksHandle Open()
    {
        nint error = 0;
        var db = new RocksHandle(() => Rocks.Open(_options, _folder, ref error), Rocks.Close, _options);
        RocksErrors.Check(error, _folder);
        return db;
    }

    // Changes the options of the open database. Only commits make it grow, so it is enough that each commit does this first.
    private void Apply(RocksSettings settings)
    {
        if (settings == _settings)
        {
            return;
        }

        var options = settings.Changeable;
        string[] names = [.. options.Select(static option => option.Name)];
        string[] values = [.. options.Select(static option => option.Value)];
        nint error = 0;
        nint parallelError = 0;
        Rocks.SetDatabaseOptions(_db, 1, ["max_background_compactions"], [$"{settings.ParallelCompactions}"], ref parallelError);
        Rocks.SetOptions(_db, options.Length, names, values, ref error);

        // RocksDB applies the options, and then copies them to a file that is never read. If that fails, the next commit tries again.
        IOException?[] failures = [RocksErrors.Take(parallelError, _folder), RocksErrors.Take(error, _folder)];
        if (failures is [null, null])
        {
            _settings = settings;
        }
    }

    // Whether no commit may follow this failure. Only a lack of space or the like can be retried, and only if RocksDB is still intact.
    private bool IsFinal(IOException failure) =>
        !NoSpace.IsCauseOf(failure) || RocksErrors.IsOfManifest(failure) || _backgroundErrors.IsStopped;

    private void Ingest(string[] paths)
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
        Rocks.Ingest(_db, paths, paths.Length, options, ref error);
        switch (RocksErrors.Take(error, _folder))
        {
            case null:
                _backgroundErrors.IsStopped = false; // If a full disk had stopped RocksDB, it has recovered.
                break;
            case var failure when _hasHardLinks && RocksErrors.IsLackOfHardLinks(failure):
                _hasHardLinks = false; // From now on RocksDB copies each file.
                Ingest(paths);
                break;
            case var failure:
                throw failure;
        }
    }

    private long Property(string name) =>
        Rocks.Property(_db, name, out var value) == 0 ? value : throw new InvalidOperationException($"RocksDB has no property {name}.");
}
