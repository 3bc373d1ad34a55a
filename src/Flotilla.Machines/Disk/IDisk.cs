namespace Flotilla.Machines.Disk;

/// <summary>
/// One directory on a disk. The interface is small, so that the simulator can provide a disk that loses unsynced bytes and tears
/// writes. Every failure is an <see cref="IOException"/>.
/// </summary>
public interface IDisk
{
    /// <summary>The names of the files, ordered.</summary>
    IReadOnlyList<string> List();

    /// <summary>Opens a file, or creates an empty one.</summary>
    IDiskFile Open(string name);

    /// <summary>Renames a file atomically, and replaces an existing one. Durable after <see cref="SyncDirectory"/>.</summary>
    void Rename(string from, string to);

    /// <summary>Deletes a file. Durable after <see cref="SyncDirectory"/>.</summary>
    void Delete(string name);

    /// <summary>Makes creations, renames and deletions durable.</summary>
    void SyncDirectory();

    /// <summary>The free space that this process may use, in bytes.</summary>
    long FreeBytes { get; }

    /// <summary>The name of a file in messages for operators: its full path, if there is one.</summary>
    string PathOf(string name) => name;
}

/// <summary>An open file. Allows several readers and one writer at the same time.</summary>
public interface IDiskFile : IDisposable
{
    /// <summary>The file's length in bytes.</summary>
    long Length { get; }

    /// <summary>Reads up to <paramref name="into"/>.Length bytes at <paramref name="offset"/>. Reads fewer only at the end of the
    /// file.</summary>
    int Read(long offset, Span<byte> into);

    /// <summary>Writes all bytes at <paramref name="offset"/>. They are durable after <see cref="Sync"/>.</summary>
    void Write(long offset, ReadOnlySpan<byte> bytes);

    /// <summary>
    /// Reserves space for the first <paramref name="bytes"/> bytes, so that a full disk causes an error now and not in the middle
    /// of a write. The length does not change. Does nothing if the disk cannot reserve space.
    /// </summary>
    void Preallocate(long bytes)
    {
    }

    /// <summary>Makes all writes durable (<c>fdatasync</c>). A failure is final: do not call it again (fsyncgate).</summary>
    void Sync();
}
