using System.Text;
using Flotilla.Machines.Disk;

namespace Flotilla.Cli.Output;

/// <summary>
/// Writes a file atomically: the content goes to a temporary file, which is renamed once it is complete and durable. Not thread-safe.
/// </summary>
internal sealed class WholeFile : IDisposable
{
    private const UnixFileMode Owner = UnixFileMode.UserRead | UnixFileMode.UserWrite;

    private readonly string _path;
    private readonly string _temporaryPath;
    private readonly FileStream _content;

    /// <summary>Creates an empty file under another name in the same folder.</summary>
    /// <param name="path">Where the file appears.</param>
    /// <param name="isSecret">Only the owner can read it, from the first byte on.</param>
    /// <exception cref="IOException">The folder is missing or can't be written to.</exception>
    public WholeFile(string path, bool isSecret)
    {
        _path = path;
        _temporaryPath = $"{path}.{Path.GetRandomFileName()}";
        var options = new FileStreamOptions { Mode = FileMode.CreateNew, Access = FileAccess.Write, BufferSize = 0 };
        if (!OperatingSystem.IsWindows())
        {
            options.UnixCreateMode = isSecret ? Owner : Owner | UnixFileMode.GroupRead | UnixFileMode.OtherRead;
        }

        _content = new FileStream(_temporaryPath, options);
    }

    private string Folder => Path.GetDirectoryName(Path.GetFullPath(_path))!;

    /// <summary>Writes a whole file.</summary>
    public static void Write(string path, string text, bool isSecret = false)
    {
        using var file = new WholeFile(path, isSecret);
        file.Save(text);
    }

    /// <summary>
    /// Writes files of one folder that are useless without each other, such as a key and its certificate. They get their names in the given
    /// order, and only after all of them are durable.
    /// </summary>
    /// <exception cref="IOException">A text can't be written, or there is a file that must not be replaced.</exception>
    public static void SaveTogether(bool replaces, params (WholeFile File, string Text)[] files)
    {
        foreach (var (file, text) in files)
        {
            file._content.Write(Encoding.UTF8.GetBytes(text));
            _ = FileSync.Finish(file._content, file._path);
            file._content.Dispose();
        }

        foreach (var (file, _) in files)
        {
            File.Move(file._temporaryPath, file._path, replaces);
        }

        _ = FileSync.TrySyncDirectory(files[0].File.Folder);
    }

    /// <summary>Writes the text and gives the file its name. Call it once.</summary>
    /// <exception cref="IOException">The text can't be written.</exception>
    public void Save(string text) => SaveTogether(replaces: true, (this, text));

    /// <summary>Removes the file if it was not saved.</summary>
    public void Dispose()
    {
        _content.Dispose();
        File.Delete(_temporaryPath);
    }
}
