using Flotilla.Machines.Linux;
using Flotilla.Testing;

namespace Flotilla.Node.Tests.Parts;

/// <summary>The files of the program stay in the kernel's cache (docs/internals/memory.md).</summary>
public sealed class ProgramFilesTests : IDisposable
{
    private readonly string _root = Directory.CreateTempSubdirectory("flotilla-").FullName;

    public void Dispose() => Directory.Delete(_root, recursive: true);

    [Fact]
    public void Each_mapped_file_is_read_once_whenever_enough_has_gone_to_and_from_the_disks()
    {
        Needs.Linux();
        File.WriteAllBytes($"{_root}/a library.dll", new byte[100_000]);
        File.WriteAllBytes($"{_root}/data", new byte[7]);
        Directory.CreateDirectory($"{_root}/proc/self");
        File.WriteAllLines(
            $"{_root}/proc/self/maps",
            [
                $"1000-2000 r--p 00000000 fe:00 11      {_root}/a library.dll",
                $"2000-3000 r-xp 00001000 fe:00 11      {_root}/a library.dll",
                $"3000-4000 rw-s 00000000 fe:00 12      {_root}/data",
                $"4000-5000 r-xp 00000000 fe:00 13      {_root}/replaced.so (deleted)",
                "5000-6000 r--p 00000000 00:00 0       [vvar]",
                "6000-7000 r--p 00000000 00:00 0",
            ]);
        var files = new ProgramFiles(bytesPerReading: 1000, _root);

        Assert.Equal(0, ReadAfter(files, readBytes: 400, writtenBytes: 599));
        Assert.Equal(100_000, ReadAfter(files, readBytes: 400, writtenBytes: 600));
        Assert.Equal(0, ReadAfter(files, readBytes: 1399, writtenBytes: 600));
        Assert.Equal(100_000, ReadAfter(files, readBytes: 1400, writtenBytes: 600));
    }

    [Fact]
    public void The_files_of_this_process_are_found()
    {
        Needs.Linux();
        Assert.InRange(new ProgramFiles(bytesPerReading: 0).ReadIfDue(), new FileInfo(typeof(object).Assembly.Location).Length, 1 << 30);
    }

    private long ReadAfter(ProgramFiles files, long readBytes, long writtenBytes)
    {
        File.WriteAllText($"{_root}/proc/self/io", $"rchar: 99999\nread_bytes: {readBytes}\nwrite_bytes: {writtenBytes}\n");
        return files.ReadIfDue();
    }
}
