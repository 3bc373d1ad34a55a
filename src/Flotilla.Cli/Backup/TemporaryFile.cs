namespace Flotilla.Cli.Backup;

/// <summary>Files in <c>TMPDIR</c>. Only the owner may open one, and without a name it does not outlive the process.</summary>
internal static class TemporaryFile
{
    /// <summary>Makes an empty one.</summary>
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
