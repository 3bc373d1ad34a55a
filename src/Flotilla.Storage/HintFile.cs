using Flotilla.Machines.Disk;

namespace Flotilla.Storage;

/// <summary>
/// An optional file of the data directory that only improves a start. A damaged file counts as missing, so its content needs its
/// own checksum. Not thread-safe.
/// </summary>
/// <param name="disk">The data directory.</param>
/// <param name="name">The file's name.</param>
public sealed class HintFile(IDisk disk, string name)
{
    private const int MaxBytes = 64 << 20;

    private readonly string _temporaryName = name + ".tmp";

    /// <summary>Reads the whole file; empty if there is none.</summary>
    /// <exception cref="IOException">Reading failed.</exception>
    public byte[] Read()
    {
        if (!disk.List().Contains(name, StringComparer.Ordinal))
        {
            return [];
        }

        using var file = disk.Open(name);
        var bytes = new byte[Math.Min(file.Length, MaxBytes)];
        return bytes.AsSpan(0, file.Read(0, bytes)).ToArray();
    }

    /// <summary>Replaces the file with a rename, so that readers see either the old content or the new one.</summary>
    /// <param name="bytes">The new content.</param>
    /// <param name="isDurable">
    /// Whether to sync the file, so that it survives a loss of power. Without a sync, it delays no writes of the log.
    /// </param>
    /// <exception cref="IOException">Writing failed, and the old file stays.</exception>
    public void Write(ReadOnlySpan<byte> bytes, bool isDurable = true)
    {
        if (disk.List().Contains(_temporaryName, StringComparer.Ordinal))
        {
            disk.Delete(_temporaryName);
        }

        using (var file = disk.Open(_temporaryName))
        {
            file.Write(0, bytes);
            if (isDurable)
            {
                file.Sync();
            }
        }

        disk.Rename(_temporaryName, name);
        if (isDurable)
        {
            disk.SyncDirectory();
        }
    }

    /// <summary>Deletes the file durably, if it exists.</summary>
    /// <exception cref="IOException">Deleting failed.</exception>
    public void Delete()
    {
        if (disk.List().Contains(name, StringComparer.Ordinal))
        {
            disk.Delete(name);
            disk.SyncDirectory();
        }
    }
}
