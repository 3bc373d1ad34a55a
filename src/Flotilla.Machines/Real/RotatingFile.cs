using Flotilla.Machines.Disk;

namespace Flotilla.Machines.Real;

/// <summary>A rotating log file. A full file is renamed, and only the newest full files stay.</summary>
internal sealed class RotatingFile : ILogFile
{
    private readonly string _path;
    private readonly long _maxBytes;
    private readonly int _kept;
    private FileStream? _file;

    /// <summary>Creates the log. The file is opened when the first line is written.</summary>
    /// <param name="path">The file.</param>
    /// <param name="maxBytes">The size at which a file is full; at least 1.</param>
    /// <param name="kept">How many full files stay; at least 1.</param>
    public RotatingFile(string path, long maxBytes, int kept)
    {
        // Otherwise a rotation would never end: even a new file would be full, or the full file would not be renamed.
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(maxBytes);
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(kept);
        _path = path;
        _maxBytes = maxBytes;
        _kept = kept;
    }

    /// <inheritdoc/>
    public void Append(ReadOnlySpan<byte> line)
    {
        try
        {
            Write(Open(), line);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            Dispose(); // The next call opens the file again.
            throw e as IOException ?? new IOException(e.Message, e);
        }
    }

    /// <inheritdoc/>
    public void Dispose()
    {
        _file?.Dispose();
        _file = null;
    }

    private static void Write(FileStream file, ReadOnlySpan<byte> line)
    {
        var lengthBefore = file.Length;
        try
        {
            file.Write(line);
        }
        catch (IOException)
        {
            file.SetLength(lengthBefore); // A full disk may have accepted only a part of the line, so remove that part.
            throw;
        }
    }

    // Whether somebody has moved, deleted or emptied the file. The path then no longer has the length that was written.
    private bool WasChangedByOthers(FileStream file)
    {
        var onDisk = new FileInfo(_path);
        return !onDisk.Exists || onDisk.Length != file.Position;
    }

    // Returns the file to append to. Reopens or rotates it first if necessary.
    private FileStream Open()
    {
        if (_file is not null && WasChangedByOthers(_file))
        {
            Dispose();
        }

        _file ??= new(_path, FileMode.Append, FileAccess.Write, FileShare.ReadWrite | FileShare.Delete, bufferSize: 0);
        if (_file.Length < _maxBytes)
        {
            return _file;
        }

        // The file is full. Rename "log.1" to "log.2" and so on, the oldest first, and finally "log" to "log.1".
        Dispose();
        for (var age = _kept; age > 0; age--)
        {
            var younger = age == 1 ? _path : $"{_path}.{age - 1}";
            if (File.Exists(younger))
            {
                File.Move(younger, $"{_path}.{age}", overwrite: true);
            }
        }

        return Open();
    }
}
