using Flotilla.Machines.Disk;

namespace Flotilla.Storage.Tests;

/// <summary>A disk that counts the written bytes, in total and between two syncs of a file.</summary>
internal sealed class CountingDisk(IDisk disk) : IDisk
{
    public long Written { get; private set; }

    public long MostBetweenSyncs { get; private set; }

    public long FreeBytes => disk.FreeBytes;

    public void Clear() => (Written, MostBetweenSyncs) = (0, 0);

    public IReadOnlyList<string> List() => disk.List();

    public IDiskFile Open(string name) => new CountingFile(this, disk.Open(name));

    public void Rename(string from, string to) => disk.Rename(from, to);

    public void Delete(string name) => disk.Delete(name);

    public void SyncDirectory() => disk.SyncDirectory();

    private sealed class CountingFile(CountingDisk counts, IDiskFile file) : IDiskFile
    {
        private long _unsynced;

        public long Length => file.Length;

        public int Read(long offset, Span<byte> into) => file.Read(offset, into);

        public void Write(long offset, ReadOnlySpan<byte> bytes)
        {
            file.Write(offset, bytes);
            _unsynced += bytes.Length;
            counts.Written += bytes.Length;
            counts.MostBetweenSyncs = Math.Max(counts.MostBetweenSyncs, _unsynced);
        }

        public void Sync()
        {
            file.Sync();
            _unsynced = 0;
        }

        public void Dispose() => file.Dispose();
    }
}
