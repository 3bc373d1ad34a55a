using System.Globalization;
using System.Text;
using System.Text.RegularExpressions;
using Flotilla.Machines.Disk;

namespace Flotilla.Machines.RocksDb;

/// <summary>
/// The temporary files of a commit that has failed or was interrupted. RocksDB may list them although it has deleted its own links to them,
/// so this class puts them back if RocksDB misses a file.
/// <para>The numbers that RocksDB gave them must be guessed. That is safe, since RocksDB rejects a wrong file by its size and unique id.
/// The renames of a guess are noted in a journal first, so that they can be undone after a crash too.</para>
/// </summary>
internal sealed partial class LeftoverFiles
{
    private const string Journal = "renames";

    private readonly FileDisk _files;
    private readonly List<string> _names;

    /// <summary>Finds the files in a database's folder.</summary>
    public LeftoverFiles(FileDisk files)
    {
        _files = files;
        UndoRenames();
        _names = [.. files.List().Where(static name => name.EndsWith(CommitFiles.Suffix, StringComparison.Ordinal))];
        _names.Sort(StringComparer.Ordinal);
    }

    /// <summary>Opens the database, if necessary with the leftovers in the place of missing files.</summary>
    public RocksHandle OpenOrRepair(Func<RocksHandle> open)
    {
        try
        {
            return open();
        }
        catch (DamagedRecordsException e) when (MissingFileIn(e) is { } missing)
        {
            // The missing file may be any of the leftovers. RocksDB has given them consecutive numbers.
            for (var firstNumber = missing; firstNumber > missing - _names.Count; firstNumber--)
            {
                RenameFrom(firstNumber);
                try
                {
                    return open();
                }
                catch (DamagedRecordsException)
                {
                    UndoRenames();
                }
            }

            throw;
        }
    }

    /// <summary>Deletes the leftovers that the open database does not use.</summary>
    public void Delete()
    {
        _files.Delete(Journal);
        _names.ForEach(_files.Delete);
    }

    [GeneratedRegex(@"(?<number>\d+)\.sst", RegexOptions.NonBacktracking)]
    private static partial Regex SortedFileName();

    // The number of the SST file that an error mentions, if that file does not exist; otherwise null.
    private long? MissingFileIn(DamagedRecordsException failure)
    {
        var mention = SortedFileName().Match(failure.Message);
        return mention.Success && !Exists(mention.Value) ? long.Parse(mention.Groups["number"].Value, CultureInfo.InvariantCulture) : null;
    }

    private bool Exists(string name) => File.Exists(_files.PathOf(name));

    private void RenameFrom(long firstNumber)
    {
        var renames = _names.Select((name, i) => (From: name, To: $"{firstNumber + i:D6}.sst")).Where(one => !Exists(one.To)).ToList();
        using (var journal = _files.Open(Journal))
        {
            journal.Write(0, Encoding.ASCII.GetBytes(string.Concat(renames.Select(static one => $"{one.From} {one.To}\n"))));
            journal.Sync();
        }

        _files.SyncDirectory();
        renames.ForEach(rename => _files.Rename(rename.From, rename.To));
        _files.SyncDirectory();
    }

    // Undoing a right guess does no harm, because the next opening repeats it.
    private void UndoRenames()
    {
        if (!Exists(Journal))
        {
            return;
        }

        foreach (var line in File.ReadAllLines(_files.PathOf(Journal)))
        {
            if (line.Split(' ') is [var from, var to] && !Exists(from) && Exists(to))
            {
                _files.Rename(to, from);
            }
        }

        _files.SyncDirectory();
        _files.Delete(Journal);
        _files.SyncDirectory();
    }
}
