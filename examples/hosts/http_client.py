# Submits, follows and collects a job with a generated client (docs/http.md):  http_client.py URL TOKEN_FILE PROGRAM
import pathlib, sys
from essaim_client import AuthenticatedClient, models, types
from essaim_client.api.jobs import show_job, submit_job, upload_file
from essaim_client.api.outputs import read_output

client, path = AuthenticatedClient(sys.argv[1], pathlib.Path(sys.argv[2]).read_text()), pathlib.Path(sys.argv[3])
program = models.Program(path.name, upload_file.sync(client=client, body=types.File(path.open("rb"))).hash_)
job = submit_job.sync(client=client, body=models.NewJob(program, values=[["bee", "hive", "honey"]]))
while (job := show_job.sync(job.job, client=client, wait=1)).state == "running":
    print(f"{job.sealed} of {job.chunks} chunks", file=sys.stderr)
sys.stdout.buffer.write(read_output.sync(job.job, client=client).payload.read())
