namespace Flotilla.Backup;

/// <summary>Files in <c>TMPDIR</c>. Only the owner can open them, and they have no name, so they vanish when the process exits.</summary>
internal static class TemporaryFile
{
    /// <summary>Creates an empty temporary file.</summary>
    public static FileStream Create()
    {
        try
        {
            var file = new FileStream(Path.GetTempFileName(), FileMode.Open, FileAccess.ReadWrite, FileShare.Delete, 64 << 10);
            File.Delete(file.Name);
            return file;
        }
        catch (Exception problem) when (problem is IOException or UnauthorizedAccessException)
        {
            throw new IOException($"no temporary file can be made in {Path.GetTempPath()} (TMPDIR): {problem.Message}", problem);
        }
    }
}
