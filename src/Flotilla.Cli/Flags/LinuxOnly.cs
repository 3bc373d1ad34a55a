namespace Flotilla.Cli.Flags;

/// <summary>Refuses on Windows and macOS what only Linux can do (docs/start/install.md).</summary>
internal static class LinuxOnly
{
    /// <summary>Throws <see cref="UsageException"/> on other systems than Linux.</summary>
    /// <param name="what">The command or flag.</param>
    /// <param name="instead">What the user can do instead.</param>
    public static void Require(string what, string instead)
    {
        if (!OperatingSystem.IsLinux())
        {
            throw new UsageException($"{what} works only on Linux: {instead}");
        }
    }
}
