using System.Runtime.InteropServices;
using System.Security.Cryptography;
using Flotilla.Topology;

namespace Flotilla.Cli.Load;

/// <summary>
/// Remembers the keys of an input, to find those that it gives two different contents. It is a hash table of fingerprints with one page
/// for each bucket. A large table moves to a temporary file, so an input of any size needs little memory.
/// </summary>
/// <param name="maxMemoryBytes">The largest table that stays in memory.</param>
internal sealed class SeenKeys(int maxMemoryBytes = 16 << 20) : IDisposable
{
    private const int PageBytes = 4096;

    private readonly byte[] _page = new byte[PageBytes];
    private Stream _pages = EmptyTable();
    private long _pageCount = 1; // Always a power of two.

    /// <summary>Adds a record. Returns the line of an earlier record with the same key but another value or expiry, or null.</summary>
    /// <exception cref="IOException">The temporary file can't be written.</exception>
    public long? Add(in InputRecord record)
    {
        try
        {
            var added = Entry.Of(record);
            var first = FindOrAdd(added);
            return first.Content == added.Content ? null : first.Line;
        }
        catch (Exception problem) when (problem is IOException or UnauthorizedAccessException)
        {
            throw new IOException(
                $"the check for duplicate keys needs a temporary file in {Path.GetTempPath()}: {problem.Message.TrimEnd('.')}. "
                + "Set TMPDIR to another folder, or skip the check with --last-wins",
                problem);
        }
    }

    /// <summary>Frees the table.</summary>
    public void Dispose() => _pages.Dispose();

    private static MemoryStream EmptyTable()
    {
        var pages = new MemoryStream();
        pages.SetLength(PageBytes);
        return pages;
    }

    private Entry FindOrAdd(Entry added)
    {
        while (true)
        {
            var number = (long)(added.KeyLow % (ulong)_pageCount);
            var entries = Read(number);
            for (var i = 0; i < entries.Length; i++)
            {
                if (entries[i].IsFree)
                {
                    entries[i] = added;
                    Write(number, _page);
                    return added;
                }

                if (entries[i].KeyLow == added.KeyLow && entries[i].KeyHigh == added.KeyHigh)
                {
                    return entries[i];
                }
            }

            Grow();
        }
    }

    /// <summary>Doubles the table. Each page gives about half of its entries to one new page, so all access is sequential.</summary>
    private void Grow()
    {
        if (_pages is MemoryStream && 2 * _pageCount * PageBytes > maxMemoryBytes)
        {
            MoveToFile();
        }

        var half = new byte[PageBytes];
        for (var number = 0L; number < _pageCount; number++)
        {
            var entries = Read(number);
            WriteHalf(entries, number, half);
            WriteHalf(entries, number + _pageCount, half);
        }

        _pageCount *= 2;
    }

    /// <summary>Writes one page of the doubled table, with those of the entries that belong there.</summary>
    private void WriteHalf(ReadOnlySpan<Entry> entries, long number, byte[] page)
    {
        Array.Clear(page);
        var kept = MemoryMarshal.Cast<byte, Entry>(page.AsSpan());
        var count = 0;
        foreach (var entry in entries)
        {
            if (!entry.IsFree && (long)(entry.KeyLow % (ulong)(2 * _pageCount)) == number)
            {
                kept[count] = entry;
                count++;
            }
        }

        Write(number, page);
    }

    private void MoveToFile()
    {
        var path = Path.Combine(Path.GetTempPath(), $"flotilla-load-{Path.GetRandomFileName()}");
        using var memory = _pages;
        _pages = new FileStream(path, FileMode.CreateNew, FileAccess.ReadWrite, FileShare.Delete, bufferSize: 0);
        File.Delete(path); // The open file stays usable, and its space is freed even if the process is killed.
        memory.Position = 0;
        memory.CopyTo(_pages);
    }

    private Span<Entry> Read(long number)
    {
        _pages.Position = number * PageBytes;
        _pages.ReadExactly(_page);
        return MemoryMarshal.Cast<byte, Entry>(_page.AsSpan());
    }

    private void Write(long number, byte[] page)
    {
        _pages.Position = number * PageBytes;
        _pages.Write(page);
    }

    /// <summary>The fingerprint of a record. With 96 bits for the key, two keys are never mistaken for one in practice.</summary>
    /// <param name="KeyLow">64 bits of the key's SHA-256. They choose the page.</param>
    /// <param name="KeyHigh">32 further bits.</param>
    /// <param name="Content">The checksum of value and expiry.</param>
    /// <param name="Line">The record's line, from 1.</param>
    [StructLayout(LayoutKind.Sequential)]
    private readonly record struct Entry(ulong KeyLow, uint KeyHigh, uint Content, long Line)
    {
        public bool IsFree => Line == 0;

        public static Entry Of(in InputRecord record)
        {
            Span<byte> hash = stackalloc byte[SHA256.HashSizeInBytes];
            SHA256.HashData(record.Key, hash);
            ReadOnlySpan<long> expiryAndLength = [record.Expiry.Ms, record.Expiry.IsFromNow ? 1 : 0, record.Value.Length];
            var content = Crc32C.Compute(Crc32C.Compute(0, MemoryMarshal.AsBytes(expiryAndLength)), record.Value);
            return new Entry(BitConverter.ToUInt64(hash), BitConverter.ToUInt32(hash[sizeof(ulong)..]), content, record.Line);
        }
    }
}
