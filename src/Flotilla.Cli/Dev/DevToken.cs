using System.Security.Cryptography;
using Flotilla.Cli.Output;
using Flotilla.Machines.Disk;
using Flotilla.Storage.Identity;

namespace Flotilla.Cli.Dev;

/// <summary>
/// Distinguishes the development clusters of one machine, which would otherwise be bootstrapped with identical flags. With the token, a
/// node refuses another cluster's data directory. It is generated at the first start and stored beside the data directories.
/// </summary>
internal static class DevToken
{
    /// <summary>The flag for the token.</summary>
    public const string Flag = "--initial-cluster-token";

    private const string FileName = "cluster-token";

    /// <summary>
    /// The token of the cluster in a directory. Generates one if there is no cluster yet; null for a cluster that was bootstrapped without
    /// one. Writes nothing.
    /// </summary>
    public static string? Of(string dataDir)
    {
        var path = Path.Combine(dataDir, FileName);
        if (File.Exists(path) && File.ReadAllText(path).Trim() is { Length: > 0 } saved)
        {
            return saved;
        }

        var hasCluster = Directory.Exists(dataDir)
            && Directory.EnumerateDirectories(dataDir).Any(static node => File.Exists(Path.Combine(node, IdentityFile.Name)));
        return hasCluster ? null : RandomNumberGenerator.GetHexString(12, lowercase: true);
    }

    /// <summary>Stores a token for later starts. Call it before the nodes start.</summary>
    public static void Save(string dataDir, string token)
    {
        FileSync.CreateDirectory(dataDir);
        WholeFile.Write(Path.Combine(dataDir, FileName), token + "\n");
    }
}
