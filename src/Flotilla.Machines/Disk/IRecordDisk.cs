namespace Flotilla.Machines.Disk;

/// <summary>
/// The sorted key-value store on disk that holds a node's records: RocksDB in production. Every call may block. Any thread may read,
/// and one thread at a time commits. Every failure is an <see cref="IOException"/>, so an unreadable value is never reported as
/// missing.
/// </summary>
public interface IRecordDisk : IDiskView
{
    /// <summary>An approximate upper bound of the temporary space that compactions need on a disk with little free space.</summary>
    const long CompactionBytes = 512 << 20;

    /// <summary>The total size of the store's files.</summary>
    long Bytes { get; }

    /// <summary>The free space that others need. Compactions run lazily or in parallel only with ample space beyond it.</summary>
    long ReservedBytes { get; set; }

    /// <summary>How many files are waiting for compaction. Each commit adds at least one, which makes reads slower.</summary>
    CompactionBacklog Backlog { get; }

    /// <summary>Why compactions are currently failing, or null. Failed compactions are retried. Does not block.</summary>
    IOException? CompactionFailure { get; }

    /// <summary>The size of the store's files, including unfinished compaction output, so it changes while compactions progress.</summary>
    long MeasureFiles();

    /// <summary>The temporary space that compactions take now: their unfinished output, and their input until it is deleted.</summary>
    long MeasureCompacting();

    /// <summary>The size of the files divided by that of their keys and values, and at most 1. May read a part of each file.</summary>
    double MeasureCompression();

    /// <summary>About how many bytes of the files belong to a key range, which excludes its end. Garbage counts too.</summary>
    long MeasureRange(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end);

    /// <summary>
    /// Makes some writes durable, all or none. The commit may be repeated after an error that <see cref="NoSpace"/> recognizes. After any
    /// other failure of the disk, later commits fail too, since a repeated sync may report success although data is lost.
    /// </summary>
    void Commit(Action<IDiskBatch> write);

    /// <summary>Takes a snapshot, which later commits do not change. Its values keep their disk space until the view is disposed.</summary>
    /// <remarks>One exception: a commit that another thread has already begun may become visible in the snapshot later.</remarks>
    IDiskView TakeView();

    /// <summary>
    /// Frees the space of deleted and replaced values in a key range. An empty key leaves that end of the range open. This may rewrite all
    /// files that overlap the range. A failure is not reported; less space is freed then.
    /// </summary>
    void Compact(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end, CancellationToken cancellation);
}

/// <summary>How far compactions are behind, and what that means for commits.</summary>
public enum CompactionBacklog
{
    /// <summary>Commits need not wait.</summary>
    Usual,

    /// <summary>Commits should be rare.</summary>
    High,

    /// <summary>Commits should stop.</summary>
    Full,
}

/// <summary>Reads an <see cref="IRecordDisk"/>.</summary>
public interface IDiskView : IDisposable
{
    /// <summary>A copy of a value; null if there is none.</summary>
    byte[]? Find(ReadOnlySpan<byte> key);

    /// <summary>
    /// Calls <paramref name="visit"/> with each key and value from <paramref name="from"/> up to, but excluding,
    /// <paramref name="end"/>, until it returns false. The keys come in order, from one consistent state.
    /// </summary>
    void Read(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end, Func<ReadOnlySpan<byte>, ReadOnlySpan<byte>, bool> visit);
}

/// <summary>The writes of one commit. Puts and deletes must come in ascending key order, or they throw an exception.</summary>
public interface IDiskBatch
{
    /// <summary>Adds or replaces a value.</summary>
    void Put(ReadOnlySpan<byte> key, ReadOnlySpan<byte> value);

    /// <summary>Deletes a value.</summary>
    void Delete(ReadOnlySpan<byte> key);

    /// <summary>Deletes the values that earlier commits wrote in a key range, which excludes its end. Takes constant time.</summary>
    void DeleteRange(ReadOnlySpan<byte> from, ReadOnlySpan<byte> end);

    /// <summary>
    /// Suggests that the following writes go into another file, which may stay uncompacted for long because it overlaps little.
    /// The commit stays atomic. A range that is deleted afterwards must begin above all keys so far.
    /// </summary>
    void BeginFile();
}

/// <summary>A file with records is damaged, missing or too old. No crash explains that, and no retry helps.</summary>
public sealed class DamagedRecordsException(string message) : IOException(message);
