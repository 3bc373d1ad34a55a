using System.IO.Enumeration;

namespace Flotilla.Node.Operations.Meters;

/// <summary>
/// Adds up the files of the data directory, as <c>du</c> does. It is a task of its own, so that the other measurements go on while the
/// disk hangs.
/// </summary>
internal sealed class DirectorySize(string path) : PeriodicTask("the measurement of the data directory")
{
    private static readonly TimeSpan Pause = TimeSpan.FromSeconds(5);
    private static readonly EnumerationOptions Everything = new() { RecurseSubdirectories = true, AttributesToSkip = FileAttributes.None };

    private long _bytes;

    /// <summary>The size at the last look. Any thread.</summary>
    public long Bytes => Volatile.Read(ref _bytes);

    /// <inheritdoc/>
    protected override bool IsVital => false;

    /// <inheritdoc/>
    protected override ValueTask<TimeSpan?> LookAsync(CancellationToken stop)
    {
        // The disk's watch reports a directory that is gone. A file that is deleted meanwhile has the length 0.
        var bytes = Directory.Exists(path) ? new FileSystemEnumerable<long>(path, LengthOf, Everything).Sum() : 0;
        Volatile.Write(ref _bytes, bytes);
        return new(Pause);
    }

    private static long LengthOf(ref FileSystemEntry entry) => entry.IsDirectory ? 0 : entry.Length;
}
