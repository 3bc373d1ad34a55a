using Flotilla.Machines.Disk;

namespace Flotilla.Machines.Real;

/// <summary>A rotating log file. A full file is renamed, and only the newest <paramref name="kept"/> full files stay.</summary>
internal sealed class RotatingFile(string path, long maxBytes, int kept) : ILogFile
{
    private FileStream? _file;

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
        var onDisk = new FileInfo(path);
        return !onDisk.Exists || onDisk.Length != file.Position;
    }

    // Returns the file to append to. Reopens or rotates it first if necessary.
    private FileStream Open()
    {
        if (_file is not null && WasChangedByOthers(_file))
        {
            Dispose();
        }

        _file ??= new(path, FileMode.Append, FileAccess.Write, FileShare.ReadWrite | FileShare.Delete, bufferSize: 0);
        if (_file.Length < maxBytes)
        {
            return _file;
        }

        // The file is full. Rename "log.1" to "log.2" and so on, the oldest first, and finally "log" to "log.1".
        Dispose();
        for (var age = kept; age > 0; age--)
        {
            var younger = age == 1 ? path : $"{path}.{age - 1}";
            if (File.Exists(younger))
            {
                File.Move(younger, $"{path}.{age}", overwrite: true);
            }
        }

        return Open();
    }
}
