namespace Flotilla.Contracts.Security;

/// <summary>Who may read a file with a secret.</summary>
internal static class SecretFile
{
    private const UnixFileMode Others = UnixFileMode.OtherRead | UnixFileMode.OtherWrite;

    /// <summary>
    /// Why a file is no safe place for a secret, with the remedy; null if it is one. Only its owner may read it. A file of root may
    /// also be readable for its group: Kubernetes mounts secrets in this way for processes that are not root. PostgreSQL has the same
    /// rule.
    /// </summary>
    /// <param name="path">The file. Links are followed.</param>
    /// <param name="what">What it holds: "private key".</param>
    public static string? Refusal(string path, string what)
    {
        if (OperatingSystem.IsWindows() || !File.Exists(path))
        {
            return null;
        }

        var isOfRoot = OperatingSystem.IsLinux() && FileStatus.Of(path) is { Owner: 0 };
        var refused = Others | UnixFileMode.GroupWrite | (isOfRoot ? UnixFileMode.None : UnixFileMode.GroupRead);
        return (File.GetUnixFileMode(path) & refused) == UnixFileMode.None
            ? null
            : $"Other users of this machine can read the {what} {path}: chmod 600 {path} (for a secret of Kubernetes: defaultMode: 0400)";
    }
}
