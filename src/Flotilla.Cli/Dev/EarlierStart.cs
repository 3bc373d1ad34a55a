using System.Globalization;
using Flotilla.Machines.Disk;
using Flotilla.Storage.Identity;

namespace Flotilla.Cli.Dev;

/// <summary>What an earlier start left in the directory of a development cluster.</summary>
internal static class EarlierStart
{
    /// <summary>The data directory of a node.</summary>
    public static string DirectoryOf(string dataDir, int number) =>
        Path.Combine(dataDir, string.Create(CultureInfo.InvariantCulture, $"n{number}"));

    /// <summary>True if the node has a data directory.</summary>
    public static bool Has(string dataDir, int number) => File.Exists(Path.Combine(DirectoryOf(dataDir, number), IdentityFile.Name));

    /// <summary>The flags with which the cluster began; they hold for all its nodes. Null if there is no cluster yet.</summary>
    public static GenesisFlags? FlagsIn(string dataDir, int mostNodes)
    {
        for (var number = 1; number <= mostNodes; number++)
        {
            try
            {
                // The cluster ID is 0 while a node does not belong to a cluster yet.
                if (Has(dataDir, number) && IdentityFile.Read(new FileDisk(DirectoryOf(dataDir, number))) is { ClusterId: not 0 } identity)
                {
                    return identity.Genesis;
                }
            }
            catch (IOException)
            {
                // Ignore a damaged directory here: the node reports it.
            }
        }

        return null;
    }
}
