# Two machines with 8 GPUs each, the whole model on every GPU. The store lies in a folder that both share. On each:
#   accelerate launch --machine_rank 0 --main_process_ip HEAD \
#     --config_file specs/accelerate/two_nodes.yaml -m refinery train SPEC
# The second says --machine_rank 1. batch_size must be a multiple of num_processes.
compute_environment: LOCAL_MACHINE
distributed_type: MULTI_GPU
num_machines: 2
machine_rank: 0
main_process_port: 29500
num_processes: 16 # GPUs of both machines
mixed_precision: bf16
main_training_function: main
rdzv_backend: static
same_network: true
use_cpu: false
