using Flotilla.Machines.Disk;

namespace Flotilla.Machines.Real;

/// <summary>A rotating log file. A full file is renamed, and the oldest one is deleted.</summary>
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
            Dispose();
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
        var end = file.Length;
        try
        {
            file.Write(line);
        }
        catch (IOException)
        {
            file.SetLength(end); // A full disk may have taken a part of the line.
            throw;
        }
    }

    private FileStream Open()
    {
        // Somebody may have moved, deleted or emptied the file.
        if (_file is not null && !(new FileInfo(path) is { Exists: true, Length: var length } && length == _file.Position))
        {
            Dispose();
        }

        _file ??= new(path, FileMode.Append, FileAccess.Write, FileShare.ReadWrite | FileShare.Delete, bufferSize: 0);
        if (_file.Length < maxBytes)
        {
            return _file;
        }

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
