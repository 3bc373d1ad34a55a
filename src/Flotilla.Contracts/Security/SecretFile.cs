namespace Flotilla.Contracts.Security;

/// <summary>Checks that other users of the machine cannot access a file that holds a secret.</summary>
internal static class SecretFile
{
    private const UnixFileMode Others = UnixFileMode.OtherRead | UnixFileMode.OtherWrite;

    /// <summary>
    /// Why a file is no safe place for a secret, with the remedy; null if it is one. Only its owner may read it. A file that root owns
    /// may also be readable for its group: Kubernetes mounts secrets in this way for processes that are not root. PostgreSQL has the same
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

        var isOwnedByRoot = OperatingSystem.IsLinux() && FileStatus.Of(path) is { Owner: 0 };
        var forbiddenBits = Others | UnixFileMode.GroupWrite | (isOwnedByRoot ? UnixFileMode.None : UnixFileMode.GroupRead);
        return (File.GetUnixFileMode(path) & forbiddenBits) == UnixFileMode.None
            ? null
            : $"Other users of this machine can read the {what} {path}: chmod 600 {path} (for a secret of Kubernetes: defaultMode: 0400)";
    }
}
